# As alerts_test.yml, for unmonitored.yml.
rule_files: [../../monitoring/unmonitored.yml]
evaluation_interval: 1m

tests:
  # Prometheus starts. The nodes restart one by one, then all at once, and then two stay down.
  - interval: 1m
    input_series:
      - {series: 'up{job="insi",instance="a"}', values: "_ _ 1 0 0 1 1 1 1 1 0 0 0 1x17"}
      - {series: 'up{job="insi",instance="b"}', values: "_ _ 1 1 1 0 0 1 1 1 0 0 0 1 0x16"}
      - {series: 'up{job="insi",instance="c"}', values: "_ _ 1 1 1 1 1 0 0 1 0 0 0 1 0x16"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m}

  # The disk of Prometheus is full from minute 6 to minute 20.
  - interval: 1m
    input_series:
      - {series: 'up{job="insi",instance="a"}', values: "1x5 _x15 1x5"}
    alert_rule_test:
      - alertname: InsiUnmonitored
        eval_time: 14m
        exp_alerts:
          - exp_labels: {severity: critical, job: insi}
            exp_annotations: &texts
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#prometheus-sees-no-node
              summary: "Prometheus has no metrics of any node of an INSI cluster"
              description: "Either all nodes are down, or the other alerts cannot see an outage."
      - {alertname: InsiUnmonitored, eval_time: 21m}

  # All nodes of one cluster are down, beside a healthy one.
  - interval: 1m
    input_series:
      - {series: 'up{job="insi",namespace="prod",instance="a"}', values: "1 0x5"}
      - {series: 'up{job="insi",namespace="prod",instance="b"}', values: "1 0x5"}
      - {series: 'up{job="insi",namespace="staging",instance="a"}', values: "1x6"}
    alert_rule_test:
      - alertname: InsiUnmonitored
        eval_time: 4m
        exp_alerts:
          - {exp_labels: {severity: critical, job: insi, namespace: prod}, exp_annotations: *texts}

  # The targets of one cluster vanish in minute 5. Those of another get new addresses.
  - interval: 1m
    input_series:
      - {series: 'up{job="insi",namespace="prod",instance="a"}', values: "1x4 stale"}
      - {series: 'up{job="insi",namespace="moved",instance="old"}', values: "1x4 stale"}
      - {series: 'up{job="insi",namespace="moved",instance="new"}', values: "_x7 1x70"}
      - {series: 'up{job="insi",namespace="staging",instance="a"}', values: "1x77"}
    alert_rule_test:
      - {alertname: InsiUnmonitored, eval_time: 7m}
      - alertname: InsiUnmonitored
        eval_time: 8m
        exp_alerts: &prod
          - {exp_labels: {severity: critical, job: insi, namespace: prod}, exp_annotations: *texts}
      - {alertname: InsiUnmonitored, eval_time: 60m, exp_alerts: *prod}
      - {alertname: InsiUnmonitored, eval_time: 65m}
