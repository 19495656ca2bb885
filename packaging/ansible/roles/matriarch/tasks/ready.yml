---
# A clone, a replay or a checkpoint that progresses uses up no retry.
- name: Wait for readiness
  ansible.builtin.shell: |
    until status=$(matriarch status --check --json); do
      grep -Eq '"progressing" ?: ?true' <<<"$status" || { printf '%s\n' "$status"; exit 1; }
      sleep 2
    done
    printf '%s\n' "$status"
  args:
    executable: /bin/bash
  register: matriarch_status
  until: matriarch_status.rc == 0 or not matriarch_awaits_all | default(true) and matriarch_is_own_ready
  failed_when: matriarch_status.rc != 0 and (matriarch_awaits_all | default(true) or not matriarch_is_own_ready)
  retries: "{{ matriarch_ready_retries }}"
  delay: 2
  changed_when: false
  check_mode: false
