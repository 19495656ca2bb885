# shellcheck shell=sh
[ -d /run/systemd/system ] || exit 0
# An agent that crashes again and again is "activating", and its Postgres runs.
case $(systemctl show --property=ActiveState --value matriarchd.service) in inactive | failed) exit 0 ;; esac
echo "matriarch: stopping this node. If it is the primary, it switches over first; then its PostgreSQL stops." >&2
echo "matriarch: the data stays in /var/lib/matriarch." >&2
"$(command -v deb-systemd-invoke || echo systemctl)" stop matriarchd.service
