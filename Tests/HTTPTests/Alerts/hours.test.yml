# promtool test rules: the alerts that take hours to play out. Each step of the evaluation costs milliseconds.
rule_files: [../../../etc/prometheus/alerts.yml]
evaluation_interval: 5m
tests:
  - name: what has been wrong for a while
    interval: 5m
    input_series:
      - {series: 'matriarch_check_passing{cluster="main",node="pg1",instance="pg1:5500",check="vm"}', values: '0x200'}
      - {series: 'matriarch_wal_free_bytes{cluster="main",node="pg1"}', values: '1073741824x200'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="paused",severity="warning"}', values: '1x200'}
      - {series: 'matriarch_problem{cluster="main",node="pg2",kind="check-fails",member="pg1",part="vm",severity="warning"}', values: '1x200'}
      - {series: 'matriarch_problem{cluster="main",node="pg2",kind="disk-filling",member="pg1",severity="alarm"}', values: '_x7 1x193'}
      - {series: 'matriarch_disk_used_ratio{cluster="main",node="pg1"}', values: '0.84x6 0.95x194'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="disk-read-only",severity="alarm"}', values: '_x7 1x193'}
    alert_rule_test:
      - {eval_time: 30m, alertname: MatriarchDiskFilling}
      - {eval_time: 30m, alertname: MatriarchDiskReadOnly}
      - eval_time: 1h
        alertname: MatriarchDiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, node: pg1}
            exp_annotations:
              summary: "A disk of pg1 is 95% full"
              description: "Writes stop at disk_read_only_at. `matriarch events` says what grows."
      - eval_time: 1h
        alertname: MatriarchDiskReadOnly
        exp_alerts:
          - exp_labels: {severity: critical, cluster: main}
            exp_annotations:
              summary: "Cluster main refuses writes, because its disks are nearly full"
              description: "Enlarge the disks, or drop data. `matriarch events` says what takes the space."
      - eval_time: 1h
        alertname: MatriarchCheckFails
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, node: pg1, instance: "pg1:5500", check: vm}
            exp_annotations:
              summary: "Check vm of pg1 does not pass"
              description: "http://pg1:5500/flycheck/vm shows the failing line."
      - eval_time: 1h
        alertname: MatriarchDiskAlmostFull
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, node: pg1}
            exp_annotations:
              summary: "pg1 has 1GiB left for its WAL"
              description: "Writes stop when the disk is full. Look for replication slots that retain WAL: MatriarchSlotKeepsLog."
      - {eval_time: 1h, alertname: MatriarchForgottenPause}
      - eval_time: 13h
        alertname: MatriarchForgottenPause
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main}
            exp_annotations:
              summary: "Cluster main has been paused for half a day: there is no automatic failover"
              description: "`matriarch resume`"

  - name: backups
    interval: 5m
    input_series:
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="archive-fails",severity="alarm"}', values: '_x5 1x20'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="archive-gap",severity="alarm"}', values: '_x5 1x20'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="backup-fails",severity="alarm"}', values: '_x5 1x20'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="backup-old",severity="alarm"}', values: '_x5 1x20'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="backup-damaged",severity="alarm"}', values: '_x5 1x20'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="verify-fails",severity="alarm"}', values: '_x5 1x20'}
    alert_rule_test:
      - {eval_time: 20m, alertname: MatriarchArchiveFails}
      - eval_time: 1h
        alertname: MatriarchArchiveFails
        exp_alerts:
          - exp_labels: {severity: critical, cluster: main}
            exp_annotations:
              summary: "WAL of cluster main does not reach the archive"
              description: "New writes cannot be restored, and pg_wal grows. `matriarch doctor` has the error."
      - {eval_time: 20m, alertname: MatriarchArchiveGap}
      - eval_time: 1h
        alertname: MatriarchArchiveGap
        exp_alerts:
          - exp_labels: {severity: critical, cluster: main}
            exp_annotations:
              summary: "The WAL archive of cluster main has a gap after the newest backup"
              description: "No restore reaches the present until a new backup is complete: `matriarch backup list`."
      - {eval_time: 20m, alertname: MatriarchBackupFails}
      - eval_time: 1h
        alertname: MatriarchBackupFails
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main}
            exp_annotations:
              summary: "Backups of cluster main fail"
              description: "`matriarch doctor` has the error. The primary keeps trying."
      - {eval_time: 20m, alertname: MatriarchBackupOld}
      - eval_time: 1h
        alertname: MatriarchBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main}
            exp_annotations:
              summary: "The newest backup of cluster main is older than its schedule allows"
              description: "`matriarch backup list`, then `matriarch backup create`."
      - {eval_time: 20m, alertname: MatriarchBackupDamaged}
      - eval_time: 1h
        alertname: MatriarchBackupDamaged
        exp_alerts:
          - exp_labels: {severity: critical, cluster: main}
            exp_annotations:
              summary: "The newest backup of cluster main holds damaged pages"
              description: "Repair what `matriarch checks` names, then run `matriarch backup create`."
      - {eval_time: 20m, alertname: MatriarchRestoreTestFailed}
      - eval_time: 1h
        alertname: MatriarchRestoreTestFailed
        exp_alerts:
          - exp_labels: {severity: critical, cluster: main}
            exp_annotations:
              summary: "The last restore test of cluster main failed"
              description: "`matriarch backup list` says why. Take a full backup, then run `matriarch backup verify`."
