---
- name: Find the release of the distribution
  ansible.builtin.setup:
    gather_subset: [min]

- name: Update apt's lists
  ansible.builtin.apt:
    update_cache: true
    cache_valid_time: 3600
  when: matriarch_update_cache | bool
  changed_when: false

- name: Look for Matriarch
  ansible.builtin.stat:
    path: /usr/bin/matriarchd
    get_checksum: false
  register: matriarch_program

# It comes first, because it keeps Debian from creating a cluster on port 5432. Upgrades are left to patch.yml.
- name: Install the package on a machine that lacks it
  when: not matriarch_program.stat.exists
  ansible.builtin.import_tasks: package.yml

- name: Install PostgreSQL and pgBackRest
  ansible.builtin.apt:
    name: ["postgresql-{{ matriarch_major }}", pgbackrest, ca-certificates]
    install_recommends: false
  when: matriarch_settings.node_kind | default('data') == 'data'
