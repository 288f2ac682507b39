# As alerts_test.yml, for certificates that end. The time begins at 0.
rule_files: [../../monitoring/alerts.yml]
evaluation_interval: 5m

tests:
  # After two hours, a's certificate for clients ends, and b's for peers. Node c renews it in time,
  # d too late, and e is restarted without TLS.
  - interval: 5m
    input_series:
      - {series: 'insi_certificate_expiry_timestamp_seconds{instance="a"}', values: "7200x40"}
      - {series: 'insi_certificate_expiry_timestamp_seconds{instance="b"}', values: "3e7x40"}
      - {series: 'insi_peer_certificate_expiry_timestamp_seconds{instance="b"}', values: "7200x40"}
      - {series: 'insi_certificate_expiry_timestamp_seconds{instance="c"}', values: "7200x5 stale 3e7x33"}
      - {series: 'insi_certificate_expiry_timestamp_seconds{instance="d"}', values: "7200x27 3e7x12"}
      - {series: 'insi_certificate_expiry_timestamp_seconds{instance="e"}', values: "7200x5 stale"}
    promql_expr_test:
      - {expr: &firing 'count by (instance) (ALERTS{alertname="InsiCertificateEnds"})', eval_time: 1h}
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - &a {labels: '{instance="a"}', value: 1}
          - &b {labels: '{instance="b"}', value: 1}
          - {labels: '{instance="d"}', value: 1}
      - {expr: *firing, eval_time: 3h, exp_samples: [*a, *b]}

  # Certificates last an hour, and are renewed after 40 minutes. The renewals of b stop.
  - interval: 5m
    input_series:
      - series: 'insi_certificate_expiry_timestamp_seconds{instance="a"}'
        values: &renewed "1200 3600x6 6000x7 8400x7 10800x7"
      - {series: 'insi_peer_certificate_expiry_timestamp_seconds{instance="a"}', values: *renewed}
      - {series: 'insi_certificate_expiry_timestamp_seconds{instance="b"}', values: "1200 3600x6 6000x23"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="InsiCertificateEnds"}[90m])', eval_time: 95m}
      - {expr: *firing, eval_time: 100m, exp_samples: [*b]}
      - {expr: *firing, eval_time: 150m, exp_samples: [*b]}

  # Prometheus scrapes the port of the clients, so it loses a with them. In another cluster, b is
  # merely down while its certificate ends.
  - interval: 5m
    input_series:
      - {series: 'up{job="insi",instance="a"}', values: "1x11 0x24"}
      - {series: 'insi_certificate_expiry_timestamp_seconds{job="insi",instance="a"}', values: "3600x11 stale"}
      - {series: 'up{job="insi",cluster="other",instance="b"}', values: "1 0x35"}
      - {series: 'up{job="insi",cluster="other",instance="c"}', values: "1x36"}
      - series: 'insi_certificate_expiry_timestamp_seconds{job="insi",cluster="other",instance="b"}'
        values: "7200 stale"
    promql_expr_test:
      - {expr: *firing, eval_time: 1h, exp_samples: [*a]}
      - {expr: *firing, eval_time: 3h, exp_samples: [*a]}

  # Certificates last a day, and are renewed after 16 hours. The second renewal of b fails.
  - interval: 5m
    input_series:
      - series: 'insi_certificate_expiry_timestamp_seconds{instance="a"}'
        values: "28800 86400x191 144000x90"
      - {series: 'insi_certificate_expiry_timestamp_seconds{instance="b"}', values: "28800 86400x282"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="InsiCertificateEnds"}[1d])', eval_time: 23h}
      - {expr: *firing, eval_time: 23h5m, exp_samples: [*b]}
