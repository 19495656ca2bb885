---
- name: Give the agent the new settings
  when: matriarch_needs_agent | bool
  block:
    - name: Write the settings
      ansible.builtin.template:
        src: matriarch.conf.j2
        dest: "{{ matriarch_file }}"
        mode: "0644"
        backup: true
      diff: false
      register: matriarch_written
    - name: Restart the agent alone
      ansible.builtin.import_tasks: replace.yml
    - name: Wait until the member is ready
      ansible.builtin.import_tasks: ready.yml
      vars:
        matriarch_awaits_all: false
  rescue:
    - name: Put the former settings back
      ansible.builtin.copy:
        src: "{{ matriarch_written.backup_file }}"
        dest: "{{ matriarch_file }}"
        remote_src: true
        mode: "0644"
      when: matriarch_written.backup_file is defined
    - name: Restart the agent with them
      ansible.builtin.import_tasks: replace.yml
    - name: Note the failure
      ansible.builtin.set_fact:
        matriarch_has_failed: true

# Outside the block, since a failure in a rescue does not end the play in each version of Ansible.
- name: Stop at the first member that fails
  ansible.builtin.fail:
    msg: "{{ inventory_hostname }} failed with the new settings; see the errors above. The remaining members were not changed."
  when: matriarch_has_failed | default(false)

- name: Restart the node
  when: matriarch_needs_restart | bool and matriarch_restart | bool
  block:
    - name: Stop here unless every member is ready
      ansible.builtin.import_tasks: ready.yml
    - name: Restart agent, guard and Postgres
      ansible.builtin.systemd:
        name: matriarchd
        state: restarted
    - name: Wait until every member is ready again
      ansible.builtin.import_tasks: ready.yml
