# shellcheck shell=sh
# In a container there is no systemd, and whoever starts the programs makes the directories.
if command -v systemd-sysusers systemd-tmpfiles > /dev/null; then
    systemd-sysusers matriarch.conf
    systemd-tmpfiles --create matriarch.conf
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload

# Nothing is started at the first installation: a node without settings would found a cluster of its own.
systemctl -q is-active matriarchd.service || exit 0

# The agent makes place for its successor; Postgres and its sessions go on, through the proxy too, which it replaces
# next. The guard follows when this node is restarted for another reason. Before systemd 252 there is no --kill-whom.
systemctl kill --kill-who=main --signal=SIGUSR2 matriarchd.service
agent=$(systemctl show --property=MainPID --value matriarchd.service)
for _ in $(seq 150); do
    case $(readlink "/proc/$agent/exe") in *' (deleted)') sleep 0.1; continue ;; esac
    # What keeps the new one from starting ends it at once.
    sleep 1
    systemctl -q is-active matriarchd.service && exit 0
    echo "matriarch: the new agent does not run, this node may be down: journalctl -u matriarchd -n 20 says why" >&2
    exit 1
done
echo "matriarch: the running agent continues with the earlier version: journalctl -u matriarchd -n 20 says why" >&2
