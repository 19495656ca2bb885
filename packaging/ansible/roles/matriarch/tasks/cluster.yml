---
- name: Read the access rules
  ansible.builtin.command: matriarch access show --json
  register: matriarch_access
  changed_when: false
  check_mode: false
  no_log: true

- name: Set the access rules
  when: matriarch_access_rules | trim not in ['', (matriarch_access.stdout | from_json).rules | trim]
  block:
    - name: Write the access rules
      ansible.builtin.copy:
        content: "{{ matriarch_access_rules }}"
        dest: /etc/matriarch/rules.conf
        mode: "0600"
      diff: false
    - name: Give the cluster the access rules
      ansible.builtin.command: matriarch access set /etc/matriarch/rules.conf
      changed_when: true

- name: Set backups up
  when: matriarch_backup_repository not in ['', (matriarch_report.backup or {}).get('repository')]
  block:
    - name: Make the repository's directory
      ansible.builtin.file:
        path: "{{ matriarch_backup_repository }}"
        state: directory
        owner: postgres
        mode: "0750"
      when: matriarch_backup_repository.startswith('/')
    - name: Give the cluster the repository
      ansible.builtin.command:
        argv: "{{ ['matriarch', 'backup', 'configure', '--repository', matriarch_backup_repository] + matriarch_backup_options }}"
      changed_when: true
