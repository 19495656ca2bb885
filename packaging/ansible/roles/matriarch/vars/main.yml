---
matriarch_members: "{{ groups[matriarch_group] }}"
matriarch_secret_file: /etc/matriarch/cluster.secret
matriarch_report: "{{ (matriarch_status.stdout or '{}') | from_json }}"
matriarch_is_primary: "{{ matriarch_report.primary == matriarch_report.node }}"
matriarch_holders: "{{ matriarch_secrets.results | selectattr('rc', 'defined') | selectattr('rc', '==', 0)
  | map(attribute='item') | list }}"
matriarch_is_own_ready: "{{ matriarch_report.leader | default(none) is not none
  and matriarch_report.members | selectattr('name', '==', matriarch_report.node) | selectattr('ready') | list | length > 0 }}"
matriarch_is_limited: "{{ matriarch_members | difference(ansible_play_hosts_all) | length > 0 }}"
matriarch_file: /etc/matriarch/matriarch.conf
# Each agent makes its socket anew.
matriarch_socket: "{{ matriarch_settings.runtime_directory | default('/run/matriarch') }}/control.sock"
matriarch_version_file: "{{ matriarch_settings.data_directory | default('/var/lib/matriarch/postgres') }}/PG_VERSION"
matriarch_usual_majors: { "12": "15", "13": "17" }
matriarch_major: >-
  {{ matriarch_versions.results | map(attribute='stdout') | select | first
  | default(matriarch_postgres_version or matriarch_usual_majors[ansible_facts.distribution_major_version]) }}
matriarch_package_copy: /var/cache/{{ matriarch_package | basename }}
