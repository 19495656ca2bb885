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

- name: Write the settings
  ansible.builtin.template:
    src: matriarch.conf.j2
    dest: /etc/matriarch/matriarch.conf
    mode: "0644"
    backup: true
  register: matriarch_written

- name: Check the settings
  ansible.builtin.command: matriarchd --check-config
  changed_when: false

- name: Start the node
  ansible.builtin.systemd:
    name: matriarchd
    enabled: true
    state: started
  register: matriarch_started

- name: Restart the agent alone for new settings  # noqa: no-handler command-instead-of-module
  ansible.builtin.command: systemctl kill --kill-who=main --signal=SIGUSR2 matriarchd
  when: matriarch_written is changed and matriarch_started.status.ActiveState == 'active'
  changed_when: true
