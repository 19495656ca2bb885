---
- name: Have the agent give way to a new one, or say why it does not  # noqa: command-instead-of-module
  ansible.builtin.shell: |
    systemctl -q is-active matriarchd || exec systemctl start matriarchd
    began=$(date '+%F %T.%6N')
    systemctl kill --kill-who=main --signal=SIGUSR2 matriarchd
    for _ in $(seq 100); do
      sleep 0.3
      log=$(journalctl -u matriarchd -o cat --since "$began")
      case $log in
        *'the running agent continues'*) break ;;
        *'matriarchd can'?'t start'*) break ;;
        *'matriarchd '*' runs'*) exit 0 ;;
      esac
    done
    echo "$log" >&2
    exit 1
  changed_when: true
