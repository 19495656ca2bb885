---
- name: Replace the agent by a new one, or report why that failed  # noqa: command-instead-of-module risky-shell-pipe
  ansible.builtin.shell: |
    systemctl -q is-active matriarchd || exec systemctl start matriarchd
    began=$(date '+%F %T.%6N')
    systemctl kill --kill-who=main --signal=SIGUSR2 matriarchd
    for _ in $(seq 100); do
      sleep 0.3
      log=$(journalctl -u matriarchd -o cat --since "$began")
      case $log in
        *' agent_start=refused'* | *' agent_start=failed'*) break ;;
        *' agent_start=done'*) exit 0 ;;
      esac
    done
    echo "$log" >&2
    exit 1
  changed_when: true
