---
- name: Set up a Matriarch cluster, or add machines to it
  hosts: "{{ matriarch_group | default('all') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - matriarch
