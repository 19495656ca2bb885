---
matriarch_members: "{{ groups[matriarch_group] }}"
matriarch_secret_file: /etc/matriarch/cluster.secret
matriarch_report: "{{ matriarch_status.stdout | from_json }}"
matriarch_is_primary: "{{ matriarch_report.primary == matriarch_report.node }}"
matriarch_holders: "{{ matriarch_secrets.results | selectattr('stat.exists') | map(attribute='item') | list }}"
matriarch_version_file: "{{ matriarch_settings.data_directory | default('/var/lib/matriarch/postgres') }}/PG_VERSION"
matriarch_usual_majors: { "12": "15", "13": "17" }
matriarch_major: >-
  {{ matriarch_versions.results | map(attribute='stdout') | select | first
  | default(matriarch_postgres_version or matriarch_usual_majors[ansible_distribution_major_version]) }}
matriarch_package_copy: /var/cache/{{ matriarch_package | basename }}
