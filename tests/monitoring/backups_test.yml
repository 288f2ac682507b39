# As alerts_test.yml, for backups, history and archive. They take days, so rules run once an hour.
rule_files: [../../monitoring/alerts.yml]
evaluation_interval: 1h

tests:
  # The last backup counts, whichever node sent it.
  - interval: 1h
    input_series:
      - {series: 'insi_backup_timestamp_seconds{job="insi",instance="a"}', values: "3600x100"}
      - {series: 'insi_backup_timestamp_seconds{job="insi",instance="b"}', values: "36000x100"}
    alert_rule_test:
      - {alertname: InsiBackupOld, eval_time: 55h}
      - alertname: InsiBackupOld
        eval_time: 60h
        exp_alerts:
          - exp_labels: {severity: warning, job: insi}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#the-last-backup-is-too-old
              summary: "The last backup of INSI is 2d 2h 0m 0s old"
              description: "Run `insic backup`, and find out why nobody else did."

  # No backup is made for 70 hours. Then the node that has sent one goes down.
  - interval: 1h
    input_series:
      - {series: 'up{job="insi",instance="a"}', values: "1x130"}
      - {series: 'insi_backup_timestamp_seconds{job="insi",instance="b"}', values: "_x70 252000x2"}
    alert_rule_test:
      - {alertname: InsiBackupOld, eval_time: 47h}
      - alertname: InsiBackupOld
        eval_time: 49h
        exp_alerts: &none
          - exp_labels: {severity: warning, job: insi}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#the-last-backup-is-too-old
              summary: "No node of INSI reports a backup"
              description: "Run `insic backup`, and find out why nobody else did."
      - {alertname: InsiBackupOld, eval_time: 71h}
      - {alertname: InsiBackupOld, eval_time: 100h}
      - {alertname: InsiBackupOld, eval_time: 125h, exp_alerts: *none}

  # One history is trimmed for three hours. The other is merely young.
  - interval: 1h
    input_series:
      - {series: 'insi_history_seconds{job="insi",instance="a"}', values: "600x5"}
      - {series: 'insi_history_short{job="insi",instance="a"}', values: "1 1 1 0 0"}
      - {series: 'insi_history_seconds{job="insi",instance="b"}', values: "0+3600x5"}
      - {series: 'insi_history_short{job="insi",instance="b"}', values: "0x5"}
    alert_rule_test:
      - alertname: InsiHistoryShort
        eval_time: 2h
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, instance: a}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#the-history-is-short
              summary: "The history of INSI node a is shorter than history.maxAge"
              description: "It can undo only the last 10m 0s."
      - {alertname: InsiHistoryShort, eval_time: 3h}

  # The archiver moves to another node, which then vanishes together with the first.
  - interval: 1m
    input_series:
      - {series: 'insi_archive_timestamp_seconds{job="insi",instance="a"}', values: "0x118"}
      - {series: 'insi_archive_timestamp_seconds{job="insi",instance="b"}', values: "0+60x118"}
      - {series: 'insi_archive_timestamp_seconds{job="insi",instance="wrong clock"}', values: "1e7"}
    alert_rule_test:
      - {alertname: InsiArchiveBehind, eval_time: 1h}
      - {alertname: InsiArchiveBehind, eval_time: 2h}
      - alertname: InsiArchiveBehind
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: warning, job: insi}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#the-archive-is-behind
              summary: "The archive of INSI is 1h 2m 0s behind"
              description: "Read the log of the archiver, and check its disk and its off-site copy."
      - {alertname: InsiArchiveBehind, eval_time: 51h}
