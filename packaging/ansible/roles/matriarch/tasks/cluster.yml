---
# Parameters and access rules may contain passwords. The tasks that handle them have no_log, which also hides the reason for
# a failure. A separate task therefore prints each error without the secrets.
- name: Apply the cluster-wide settings and parameters
  when: matriarch_parameters is not none or matriarch_settings | length > 0
  block:
    - name: Read the cluster's settings
      ansible.builtin.command: matriarch config export --json
      register: matriarch_exported
      failed_when: false
      changed_when: false
      check_mode: false
      no_log: true
    - name: Stop if the cluster's settings could not be read
      ansible.builtin.fail:
        msg: "{{ matriarch_exported.stderr or matriarch_exported.stdout }}"
      when: matriarch_exported.rc != 0
    - name: Give the cluster its settings
      ansible.builtin.command:
        cmd: matriarch config apply - --json --yes {{ '--dry-run' if ansible_check_mode else '' }}
        stdin: "{{ lookup('ansible.builtin.template', 'cluster.conf.j2') }}"
      register: matriarch_applied
      changed_when: matriarch_applied.rc == 0 and (matriarch_applied.stdout | from_json).changed
      failed_when: false
      check_mode: false
      no_log: true
    - name: Stop if the cluster refused the settings
      ansible.builtin.fail:
        msg: "{{ (matriarch_applied.stderr_lines or matriarch_applied.stdout_lines)
          | matriarch_hide_parameters(matriarch_parameters or {}) }}"
      when: matriarch_applied.rc != 0
    - name: Show the difference  # noqa: no-handler
      ansible.builtin.debug:
        msg: "{{ (matriarch_applied.stdout | from_json).lines | matriarch_hide_parameters(matriarch_parameters or {}) }}"
      when: ansible_diff_mode and matriarch_applied is changed

- name: Read the access rules
  ansible.builtin.command: matriarch access show --json
  register: matriarch_access
  changed_when: false
  check_mode: false
  no_log: true

- name: Set the access rules
  when: matriarch_access_rules | trim not in ['', (matriarch_access.stdout | from_json).rules | trim]
  block:
    - name: Give the cluster the access rules
      ansible.builtin.command:
        cmd: matriarch access set - --yes {{ '--dry-run' if ansible_check_mode else '' }}
        stdin: "{{ matriarch_access_rules | trim }}"
      register: matriarch_access_set
      changed_when: matriarch_access_set.rc == 0
      failed_when: false
      check_mode: false
      no_log: true
    - name: Stop if the cluster refused the access rules
      ansible.builtin.fail:
        msg: "{{ matriarch_access_set.stderr_lines | map('regex_replace', '=.*', '=…') | list }}"
      when: matriarch_access_set.rc != 0
    - name: Show the rules, without the options that may hold secrets
      ansible.builtin.debug:
        msg:
          before: "{{ (matriarch_access.stdout | from_json).rules.splitlines() | map('regex_replace', '=.*', '=…') | list }}"
          after: "{{ matriarch_access_rules.splitlines() | map('regex_replace', '=.*', '=…') | list }}"
      when: ansible_diff_mode

- name: Set backups up
  when: matriarch_backup_repository | length > 0 or matriarch_backup_options | length > 0
  vars:
    matriarch_backup_words: "{{ ['matriarch', 'backup', 'configure', '--json'] + matriarch_backup_options | map('string') | list
      + (['--repository', matriarch_backup_repository] if matriarch_backup_repository else []) }}"
    matriarch_backup_differs: "{{ (matriarch_backup_tried.stdout | default('{}') | from_json).get('changed', true) }}"
  block:
    - name: Read the backup settings
      ansible.builtin.command: matriarch backup configure --json
      register: matriarch_backup_present
      changed_when: false
      check_mode: false
    - name: Make the repository's directory
      ansible.builtin.file:
        path: "{{ matriarch_backup_repository }}"
        state: directory
        owner: postgres
        mode: "0750"
      register: matriarch_backup_directory
      when: matriarch_backup_repository.startswith('/')
        and matriarch_backup_repository != (matriarch_backup_present.stdout | from_json).get('backup', {}).get('repository')
    - name: Try the backup settings
      ansible.builtin.command:
        argv: "{{ matriarch_backup_words + ['--dry-run'] + ['--yes'] | difference(matriarch_backup_words) }}"
      register: matriarch_backup_tried
      when: matriarch_backup_directory is not changed
      changed_when: false
      check_mode: false
    - name: Show the backup settings
      ansible.builtin.debug:
        msg:
          before: "{{ matriarch_backup_present.stdout | from_json }}"
          command: "{{ matriarch_backup_words | join(' ') }}"
      when: matriarch_backup_differs and (ansible_check_mode or ansible_diff_mode)
      changed_when: ansible_check_mode
    - name: Give the cluster the backup settings
      ansible.builtin.command:
        argv: "{{ matriarch_backup_words }}"
      when: matriarch_backup_differs | bool
      changed_when: true

- name: Restart Postgres for new parameters
  when: matriarch_restart | bool and not ansible_check_mode
  block:
    - name: Ask which members wait for a restart
      ansible.builtin.command: matriarch status --json
      register: matriarch_waiting
      changed_when: false
    - name: Restart one member after the other
      vars:
        matriarch_answer: "{{ matriarch_applied.stdout | default('{}') | from_json }}"
      when: >-
        matriarch_answer.needs_restart | default([], true) | length > 0
        or (matriarch_waiting.stdout | from_json).members | selectattr('pending_restart') | list | length > 0
      block:
        - name: Stop here unless every member is ready
          ansible.builtin.import_tasks: ready.yml
        - name: Do the rolling restart
          ansible.builtin.command: matriarch restart --rolling
          changed_when: true
