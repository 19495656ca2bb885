---
- name: Make a directory for further settings
  ansible.builtin.file:
    path: /etc/matriarch/conf.d
    state: directory
    mode: "0755"

# Before the secret, whose presence tells a later run that the cluster has been set up.
- name: Let the first members bootstrap the cluster
  ansible.builtin.copy:
    content: "bootstrap_expect = {{ [matriarch_members | length, 9] | min }}\n"
    dest: /etc/matriarch/conf.d/bootstrap.conf
    mode: "0644"
  when: matriarch_holders | length == 0

- name: Create the secret
  ansible.builtin.command:
    cmd: matriarch secret create --output {{ matriarch_secret_file }}
    creates: "{{ matriarch_secret_file }}"
  when: matriarch_holders | length == 0 and inventory_hostname == matriarch_members[0]

- name: Read the secret
  ansible.builtin.slurp:
    src: "{{ matriarch_secret_file }}"
  delegate_to: "{{ (matriarch_holders + matriarch_members) | first }}"
  register: matriarch_secret
  no_log: true

# A member's own secret is never replaced: `matriarch secret rotate` may be changing it.
- name: Give a new member the secret
  ansible.builtin.copy:
    content: "{{ matriarch_secret.content | b64decode }}"
    dest: "{{ matriarch_secret_file }}"
    owner: postgres
    mode: "0600"
  when: inventory_hostname not in matriarch_holders
  no_log: true

- name: Compare the settings
  ansible.builtin.template:
    src: matriarch.conf.j2
    dest: "{{ matriarch_file }}"
    mode: "0644"
  check_mode: true
  register: matriarch_compared

- name: Check the new settings on all members before any gets them
  ansible.builtin.command:
    cmd: matriarchd --check-config --json --config /dev/stdin
    stdin: "{{ lookup('ansible.builtin.template', 'matriarch.conf.j2') }}"
  register: matriarch_checked
  failed_when: false
  changed_when: false
  check_mode: false

# This task fails if a setting is wrong, and shows the error as text.
- name: Check the new settings again without JSON
  ansible.builtin.command:
    cmd: matriarchd --check-config --config /dev/stdin
    stdin: "{{ lookup('ansible.builtin.template', 'matriarch.conf.j2') }}"
  when: matriarch_checked.rc | default(1) != 0
  changed_when: false
  check_mode: false

- name: Note the settings that need a restart of the node
  ansible.builtin.set_fact:
    matriarch_pending: "{{ (matriarch_checked.stdout | from_json).needs_node_restart if matriarch_checked.rc | default(1) == 0 else [] }}"

- name: Find out whether the agent runs, has read its file, and leads  # noqa: command-instead-of-module
  ansible.builtin.shell: |
    systemctl -q is-active matriarchd || { echo stopped; exit; }
    [ {{ matriarch_socket | quote }} -nt {{ matriarch_file }} ] || echo outdated
    status=$(matriarch status --json) || exit 0
    python3 -c 'import json, sys; s = json.load(sys.stdin); print("leads" * (s.get("leader") == s["node"]))' <<<"$status"
  args:
    executable: /bin/bash
  register: matriarch_agent
  changed_when: false
  check_mode: false

- name: Write the settings of a node that does not run
  ansible.builtin.template:
    src: matriarch.conf.j2
    dest: "{{ matriarch_file }}"
    mode: "0644"
    backup: true
  diff: false
  when: "'stopped' in matriarch_agent.stdout"

- name: Start the node
  ansible.builtin.systemd:
    name: matriarchd
    enabled: true
    state: started

- name: Note what a running node needs
  ansible.builtin.set_fact:
    matriarch_has_data: "{{ matriarch_is_data_node }}"
    matriarch_leads: "{{ 'leads' in matriarch_agent.stdout }}"
    matriarch_needs_agent: "{{ 'stopped' not in matriarch_agent.stdout
      and (matriarch_compared is changed or 'outdated' in matriarch_agent.stdout) }}"
    matriarch_needs_restart: "{{ matriarch_pending | length > 0 }}"

- name: Name the settings that wait for a restart of the node (matriarch_restart)
  ansible.builtin.debug:
    msg: "{{ matriarch_pending }}"
  when: matriarch_needs_restart | bool

# Each host includes the tasks of each member, so that all go through them in one order.
- name: Change one running member after the other, the primary last
  ansible.builtin.include_tasks:
    file: change.yml
    apply:
      when: inventory_hostname == matriarch_member
      any_errors_fatal: true
  loop: "{{ [] if ansible_check_mode else
    ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, 'matriarch_leads'))
    | sort(attribute='1') | map('first') | list }}"
  loop_control:
    loop_var: matriarch_member
  when: hostvars[matriarch_member].matriarch_needs_agent or hostvars[matriarch_member].matriarch_needs_restart
