---
- name: Require the package
  ansible.builtin.assert:
    that: matriarch_package | length > 0
    fail_msg: Set matriarch_package to the file that `make deb` has built.
    quiet: true

- name: Install Python, which Ansible needs
  ansible.builtin.raw: >-
    python3 -c 'import apt' 2> /dev/null ||
    { {{ 'apt-get update &&' if matriarch_update_cache | bool else '' }}
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends python3-apt; }
  register: matriarch_python
  changed_when: "'Setting up' in matriarch_python.stdout"

- name: Look for a cluster
  ansible.builtin.import_tasks: inspect.yml

- name: Install the packages
  ansible.builtin.import_tasks: install.yml

- name: Configure and start the node
  ansible.builtin.import_tasks: node.yml

- name: Wait until the cluster is whole
  ansible.builtin.import_tasks: ready.yml

- name: Configure the cluster
  ansible.builtin.import_tasks: cluster.yml
  when: inventory_hostname == ansible_play_hosts[0]
