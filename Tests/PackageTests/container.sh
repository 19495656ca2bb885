#!/bin/bash
# container.sh IMAGE ROOM CONTEXT DOCKERFILE [NAME=VALUE…]: does step by step what a Dockerfile says, with IMAGE in the place
# of its FROM, and then runs what its ENTRYPOINT says with these variables, in the network namespace that we stand in. On
# machines without a container engine; only the instructions that ours has are known. If the variable volume_size is set,
# /data is an empty file system of that size.
set -eu
export image=$1 room=$2 context=$3 dockerfile=$4 name=container here=${0%/*}
shift 4
# shellcheck disable=SC2016  # for the shell inside
exec unshare --mount --pid --fork --kill-child --uts --ipc bash -euc '
. "$here/root.sh"
variables=(PATH=/usr/sbin:/usr/bin:/sbin:/bin)
while read -r instruction rest; do
    case $instruction in
        FROM) [ "$rest" = debian:bookworm-slim ] ;;
        COPY) read -r from to <<< "$rest"; mkdir -p "./${to%/*}"; cp "$context"/$from ".$to" ;;
        RUN) env -i "${variables[@]}" DEBIAN_FRONTEND=noninteractive chroot . sh -ec "$rest" ;;
        ENV) variables+=($rest) ;;
        ENTRYPOINT) entrypoint=($(tr -d "[],\"" <<< "$rest")) ;;
        EXPOSE | VOLUME | "#"* | "") ;;
        *) echo "container.sh does not know $instruction" >&2; exit 1 ;;
    esac
done < <(sed -e ":next" -e "/\\\\$/{N;s/\\\\\n//;b next}" "$dockerfile")
[ -z "${volume_size:-}" ] || { mkdir -p data; mount -t tmpfs -o "size=$volume_size,mode=755" tmpfs data; }
move_in
exec env -i "${variables[@]}" "$@" "${entrypoint[@]}"' container "$@"
