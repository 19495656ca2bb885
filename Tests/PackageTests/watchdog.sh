#!/bin/bash
# Process 1 of the virtual machine of WatchdogTests. $programs names the directory of the programs. Node a has the watchdog.
# Each step that has passed prints a line that begins with "passed".
set -u
export PATH=/tmp/bin:/usr/sbin:/usr/bin LC_ALL=C
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
mkdir /dev/shm
mount -t tmpfs tmpfs /dev/shm
mkdir /dev/shm/bin
cp "${programs:?}"/matriarch{,d,-guard,-proxy} /dev/shm/bin
for place in /tmp /run; do mount -t tmpfs tmpfs $place; done
mv /dev/shm/bin /tmp/bin
ip link set lo up
cd /tmp || exit 1

fail() {
    echo "failed: $*"
    tail -n 40 /tmp/*.log
    echo o > /proc/sysrq-trigger
    sleep 60
}
as_postgres() { setpriv --reuid postgres --regid postgres --clear-groups "$@"; }
state() { [ "$(cat /sys/class/watchdog/watchdog0/state)" = "$1" ]; }
until_true() {
    for _ in $(seq 600); do
        "$@" > last.log 2>&1 && return
        sleep 0.5
    done
    fail "$*"
}
refused() { # WORDS COMMAND...
    "${@:2}" > last.log 2>&1 && fail "${*:2} is not refused"
    grep -q "$1" last.log || fail "${*:2} does not say $1"
}
# Only time can show that no reset comes.
passed() {
    sleep 4
    echo "passed: $1"
}
start() {
    setpriv --reuid postgres --regid postgres --clear-groups matriarchd --config "/tmp/$1.conf" >> "$1.log" 2>&1 &
    echo $! > "$1.pid"
}
a() { matriarch "$@" --config /tmp/a.conf; }
is_primary() { a status --json | grep -q "\"primary\" *: *\"$1\"" && a status --json | grep -q '"writable" *: *true'; }
guard() { as_postgres matriarch-guard --runtime-directory /tmp/a --data-directory /tmp/a --postgres /bin/true "$@"; }

matriarch secret create --output secret > /dev/null
chown postgres secret
for node in a:1 b:2; do
    name=${node%:*}
    install -d -o postgres "$name"
    cat > "$name.conf" <<END
node_name = $name
node_address = '127.0.0.${node#*:}'
listen_address = '127.0.0.${node#*:}'
peers = '127.0.0.1, 127.0.0.2'
cluster_secret_file = '/tmp/secret'
data_directory = '/tmp/$name/data'
state_directory = '/tmp/$name/state'
runtime_directory = '/tmp/$name/run'
END
done
printf '%s\n' 'bootstrap_expect = 1' "watchdog_device = '/dev/watchdog'" >> a.conf

refused 'Permission denied' guard --watchdog /dev/watchdog --watchdog-timeout 3
chown postgres /dev/watchdog
refused 'not a watchdog' guard --watchdog /dev/null --watchdog-timeout 3
refused 'at least 5s' as_postgres matriarchd --config /tmp/a.conf --lease_duration=4s
exec 3> /dev/watchdog
refused 'another program' guard --watchdog /dev/watchdog --watchdog-timeout 3
printf V >&3
exec 3>&-
chown postgres /dev/watchdog1
echo 1 > /sys/class/watchdog/watchdog1/nowayout
refused 'nowayout=0' guard --watchdog /dev/watchdog1 --watchdog-timeout 3
grep -qx inactive /sys/class/watchdog/watchdog1/state || fail "a watchdog that can't be stopped was started"
echo "passed: refusals"

start a
until_true is_primary a
state active || fail "the watchdog of a primary is off"
refused 'at least 5s' a config set lease_duration=4s
start b
until_true a switchover --to b --dry-run
passed "primary"

kill -USR2 "$(cat a.pid)"
until_true grep -q 'replacing this agent' a.log
until_true is_primary a
passed "upgrade"

until_true a switchover --to b
state inactive || fail "the watchdog of a standby runs"
until_true a switchover --to a
state active || fail "the watchdog of a promoted standby is off"
passed "switchovers"

kill -KILL "$(cat a.pid)"
until_true state inactive
grep -q 'fence: watchdog' a.log || fail "the guard has not fenced"
passed "lost agent"

start a
until_true is_primary a
kill -TERM "$(cat b.pid)"
wait "$(cat b.pid)"
until_true state active
kill -TERM "$(cat a.pid)"
wait "$(cat a.pid)"
state inactive || fail "the watchdog of a stopped node runs"
passed "stop"

start a
until_true is_primary a
guardian=$(ps -o ppid= -p "$(head -n 1 a/data/postmaster.pid)")
echo "the guard and the agent stop"
kill -STOP "$(cat a.pid)" "${guardian// /}"
sleep 5
fail "the machine has outlived its lease"
