#!/bin/bash
# Stands in for ssh before the machines of a test: ssh.sh [OPTION...] 10.77.0.N COMMAND runs COMMAND on machine N, whose
# cgroup is ${MACHINES}pgN. Like ssh it exits with 255 when the machine is off, or goes off.
address=${*: -2:1}
first=$(head -n 1 "${MACHINES:?}pg${address##*.}/init.scope/cgroup.procs" 2> /dev/null)
if [ -n "$first" ]; then
    nsenter -t "$first" -m -p -u -i -n -C env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 sh -c "cd; ${*: -1}"
    status=$?
    [ $status -gt 128 ] || [ ! -e "/proc/$first/root/run" ] || exit $status
fi
echo "ssh: connect to host $address port 22: Connection refused" >&2
exit 255
