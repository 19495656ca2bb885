#!/bin/bash
# boot.sh IMAGE ROOM NAME CGROUP: a machine of its own, with systemd as process 1, on IMAGE with what changes in ROOM, in
# the network namespace that we stand in. This process is outside of it: who kills it pulls the plug.
set -eu
export image=$1 room=$2 name=$3 here=${0%/*}
mkdir -p "$4"
echo $$ > "$4/cgroup.procs"
# shellcheck disable=SC2016  # for the shell inside
exec unshare --mount --pid --fork --kill-child --uts --ipc --cgroup bash -euc '
. "$here/root.sh"
mount --bind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
cat proc/sys/kernel/random/uuid > run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id
mount -t cgroup2 cgroup2 sys/fs/cgroup
# All machines share this directory, as they would by NFS.
mkdir -p "$room/../backups" var/backups/matriarch
mount --bind "$room/../backups" var/backups/matriarch
move_in
exec env -i container=unshare PATH=/usr/sbin:/usr/bin:/sbin:/bin TERM=dumb /lib/systemd/systemd --log-target=journal \
    --show-status=0'
