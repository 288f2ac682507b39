# As alerts_test.yml, for two clusters under one Prometheus: a healthy one silences no alert.
rule_files: [../../monitoring/alerts.yml]
evaluation_interval: 30m

tests:
  # Only staging's archiver runs.
  - interval: 1m
    input_series:
      - series: 'insi_archive_timestamp_seconds{job="insi",namespace="prod",instance="a"}'
        values: "0x60"
      - series: 'insi_archive_timestamp_seconds{job="insi",namespace="staging",instance="a"}'
        values: "0+60x60"
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="InsiArchiveBehind",namespace="prod"}', value: 1}

  # Only staging has a recent backup. The cluster "new" is too young to need one.
  - interval: 5m
    input_series:
      - series: 'insi_backup_timestamp_seconds{job="insi",namespace="prod",instance="a"}'
        values: "0x590"
      - series: 'up{job="insi",namespace="never",instance="a"}'
        values: "1x590"
      - series: 'up{job="insi",namespace="new",instance="a"}'
        values: "_x500 1x90"
      - series: 'insi_backup_timestamp_seconds{job="insi",namespace="staging",instance="a"}'
        values: "0+300x590"
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 49h
        exp_samples:
          - {labels: '{alertname="InsiBackupOld",namespace="prod"}', value: 1}
          - {labels: '{alertname="InsiBackupOld",namespace="never"}', value: 1}

  # Production's leader is not scraped, and staging's is. Staging has dead letters in a queue of the
  # same name, and enough good requests to hide the failed ones.
  - interval: 1m
    input_series:
      - series: 'insi_raft_has_leader{job="insi",namespace="prod",instance="a"}'
        values: "1x60"
      - series: 'insi_raft_is_leader{job="insi",namespace="staging",instance="b"}'
        values: "1x60"
      - series: 'insi_queue_oldest_seconds{job="insi",namespace="prod",instance="a",scope="s",queue="q"}'
        values: "0+60x60"
      - series: 'insi_queue_held_seconds{job="insi",namespace="prod",instance="a",scope="s",queue="q"}'
        values: "4000x60"
      - series: 'insi_queue_oldest_blocked_seconds{job="insi",namespace="prod",instance="a",scope="s",queue="q"}'
        values: "4000x60"
      - series: 'insi_queue_discarded_total{job="insi",namespace="prod",instance="a",scope="s",queue="q"}'
        values: "0+1x60"
      - series: 'insi_queue_dead_letters{job="insi",namespace="prod",instance="a",scope="s",queue="q",dead="d"}'
        values: "1x60"
      - series: 'insi_queue_dead_letters{job="insi",namespace="staging",instance="b",scope="s",queue="r",dead="q"}'
        values: "0x60"
      - series: 'insi_http_requests_total{job="insi",namespace="prod",instance="a",status="503"}'
        values: "0+1x60"
      - series: 'insi_http_requests_total{job="insi",namespace="staging",instance="a",status="200"}'
        values: "0+1000x60"
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="InsiQueueStalled",namespace="prod"}', value: 1}
          - {labels: '{alertname="InsiJobHangs",namespace="prod"}', value: 1}
          - {labels: '{alertname="InsiOrderKeyStuck",namespace="prod"}', value: 1}
          - {labels: '{alertname="InsiJobsDiscarded",namespace="prod"}', value: 1}
          - {labels: '{alertname="InsiDeadLetters",namespace="prod"}', value: 1}
          - {labels: '{alertname="InsiRequestsFail",namespace="prod"}', value: 1}
