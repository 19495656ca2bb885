---
- name: Copy the package
  ansible.builtin.copy:
    src: "{{ matriarch_package }}"
    dest: "{{ matriarch_package_copy }}"
    mode: "0644"

- name: Install Matriarch
  ansible.builtin.apt:
    deb: "{{ matriarch_package_copy }}"
    install_recommends: false
