---
- name: Find the release of the distribution
  ansible.builtin.setup:
    gather_subset: [min]

- name: Look for settings that are not this role's
  ansible.builtin.shell:
    cmd: |
      file=/etc/matriarch/matriarch.conf
      test ! -e $file || grep -q '^# Written by Ansible' $file || ! grep -q '^ *[a-zA-Z]' $file ||
          { echo "$file was written by hand: put its lines into matriarch_settings, and move it away"; exit 1; }
  changed_when: false
  check_mode: false

# Members that --limit leaves out are asked too, so that a new machine never starts a second cluster.
- name: Look for the secret on all members
  ansible.builtin.stat:
    path: "{{ matriarch_secret_file }}"
    get_checksum: false
  delegate_to: "{{ item }}"
  loop: "{{ matriarch_members }}"
  register: matriarch_secrets

- name: Bootstrap a cluster only with all its members
  ansible.builtin.assert:
    that: matriarch_holders | length > 0 or ansible_play_hosts | length == matriarch_members | length
    fail_msg: No member has a cluster yet. Run this once without --limit.
    quiet: true

- name: Read the major version of the cluster's data
  ansible.builtin.shell:
    cmd: test ! -e {{ matriarch_version_file | quote }} || cat {{ matriarch_version_file | quote }}
  delegate_to: "{{ item }}"
  loop: "{{ matriarch_holders }}"
  register: matriarch_versions
  changed_when: false
  check_mode: false
