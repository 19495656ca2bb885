---
- name: Wait until every member is ready
  ansible.builtin.command: matriarch status --check --json
  register: matriarch_status
  until: matriarch_status.rc == 0
  retries: "{{ matriarch_ready_retries }}"
  delay: 2
  changed_when: false
  check_mode: false
