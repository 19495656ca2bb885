---
- name: Find the primary
  hosts: "{{ matriarch_group | default('all') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Wait until the cluster is whole
      ansible.builtin.import_role:
        name: matriarch
        tasks_from: ready
    - name: Tell the primary from the other members
      ansible.builtin.group_by:
        key: "{{ 'matriarch_last' if matriarch_is_primary else 'matriarch_first' }}"
      changed_when: false

- name: Patch one member at a time, the primary last
  hosts: matriarch_first,matriarch_last
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Patch the member
      ansible.builtin.import_role:
        name: matriarch
        tasks_from: patch
