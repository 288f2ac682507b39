# `promtool test rules` runs this (tests/system/monitoring/test_monitoring.py): which queues with a
# rate limit or a pause_for complete nothing.
rule_files: [../../monitoring/alerts.yml]
evaluation_interval: 5m

tests:
  - interval: 5m
    input_series:
      - {series: 'insi_raft_is_leader{instance="a"}', values: 1x83}
      - {series: 'insi_raft_has_leader{instance="b"}', values: 1x83}
      # Short pauses or turns, and no success. "cured" completes jobs again after 90 minutes.
      - series: 'insi_queue_items{instance="a",scope="s",queue="stuck",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="stuck"}'
        values: 15x83
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="stuck"}'
        values: 7x83
      - series: 'insi_queue_items{instance="a",scope="s",queue="cured",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="cured"}'
        values: 15x83
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="cured"}'
        values: 7x18 8+1x64
      # Each turn ends in a pause of an hour.
      - series: 'insi_queue_items{instance="a",scope="s",queue="hourly pauses",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="hourly pauses"}'
        values: 3600-300x11 3600-300x11 3600-300x11 3600-300x11 3600-300x11 3600-300x11 3600-300x11
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="hourly pauses"}'
        values: 7x83
      # The day's turns come after an hour, and all fail.
      - series: 'insi_queue_items{instance="a",scope="s",queue="daily failures",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="daily failures"}'
        values: 3600-300x11 86400-300x71
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="daily failures"}'
        values: 7x83
      - series: 'insi_queue_failed_total{instance="a",scope="s",queue="daily failures"}'
        values: 0x11 100x71
      # For 90 minutes, all jobs are postponed again and again, so none is ready.
      - series: 'insi_queue_items{instance="a",scope="s",queue="postponed",state="ready"}'
        values: 0x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="postponed"}'
        values: 15 0 15 0 15 0 15 0 15 0 15 0 15 0 15 0 15 0 0x65
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="postponed"}'
        values: 7x18 8x64
      # The others are healthy, or have another alert.
      - series: 'insi_queue_items{instance="a",scope="s",queue="briefly postponed",state="ready"}'
        values: 0x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="briefly postponed"}'
        values: 0x23 15 0 15 0 15 0 15 0 0x51
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="briefly postponed"}'
        values: 7x31 8x51
      - series: 'insi_queue_items{instance="a",scope="s",queue="busy",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="busy"}'
        values: 15x83
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="busy"}'
        values: 0+50x83
      - series: 'insi_queue_failed_total{instance="a",scope="s",queue="busy"}'
        values: 0+9x83
      - series: 'insi_queue_items{instance="a",scope="s",queue="daily",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="daily"}'
        values: 14400-300x47 86400-300x35
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="daily"}'
        values: 100x47 200x35
      - series: 'insi_queue_items{instance="a",scope="s",queue="one failure",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="one failure"}'
        values: 3600-300x11 3600-300x11 3600-300x11 3600-300x11 3600-300x11 3600-300x11 3600-300x11
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="one failure"}'
        values: 1x23 2x11 3x11 4x11 5x11 6x11
      - series: 'insi_queue_failed_total{instance="a",scope="s",queue="one failure"}'
        values: 0x11 1x71
      - series: 'insi_queue_items{instance="a",scope="s",queue="new backlog",state="ready"}'
        values: 0x75 9x7
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="new backlog"}'
        values: 15x83
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="new backlog"}'
        values: 7x83
      - series: 'insi_queue_items{instance="a",scope="s",queue="long jobs",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="long jobs"}'
        values: 15x83
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="long jobs"}'
        values: 7x83
      - series: 'insi_queue_held_seconds{instance="a",scope="s",queue="long jobs"}'
        values: 0+300x83
      - series: 'insi_queue_items{instance="a",scope="s",queue="paused",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="paused"}'
        values: 15x83
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="paused"}'
        values: 7x83
      - series: 'insi_queue_paused{instance="a",scope="s",queue="paused"}'
        values: 0x8 1 0x8 1x64
      - series: 'insi_queue_items{instance="a",scope="s",queue="deserted",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="deserted"}'
        values: 900-300x3 0x79
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="deserted"}'
        values: 7x83
      # Node b is behind.
      - series: 'insi_queue_items{instance="b",scope="s",queue="busy",state="ready"}'
        values: 9x83
      - series: 'insi_queue_resumes_in_seconds{instance="b",scope="s",queue="busy"}'
        values: 15x83
      - series: 'insi_queue_completed_total{instance="b",scope="s",queue="busy"}'
        values: 7x83
    promql_expr_test:
      - expr: group by (queue) (max_over_time(ALERTS{alertname="InsiQueueCompletesNothing"}[7h]))
        eval_time: 410m
        exp_samples:
          - {labels: '{queue="stuck"}', value: 1}
          - {labels: '{queue="cured"}', value: 1}
          - {labels: '{queue="hourly pauses"}', value: 1}
          - {labels: '{queue="daily failures"}', value: 1}
          - {labels: '{queue="postponed"}', value: 1}
    alert_rule_test:
      - {eval_time: 55m, alertname: InsiQueueCompletesNothing, exp_alerts: []}
      - eval_time: 3h
        alertname: InsiQueueCompletesNothing
        exp_alerts:
          - exp_labels: {severity: warning, scope: s, queue: stuck}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#a-limited-queue-completes-nothing
              summary: The queue stuck of INSI hands out jobs, but completes none
              description: >-
                Its scope is s. See "A limited queue completes nothing" in
                docs/operations/runbook.md.

  # Ten jobs may start in a minute, and none is completed.
  - interval: 5m
    input_series:
      - {series: 'insi_raft_is_leader{instance="a"}', values: 1x30}
      # Each job of the backlog takes a turn, and then waits for a day.
      - series: 'insi_queue_items{instance="a",scope="s",queue="sleeps",state="ready"}'
        values: 1000-50x20 0x9
      - series: 'insi_queue_items{instance="a",scope="s",queue="sleeps",state="delayed"}'
        values: 0+50x20 1000x9
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="sleeps"}'
        values: 15x30
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="sleeps"}'
        values: 7x30
      - series: 'insi_queue_rate_limit{instance="a",scope="s",queue="sleeps"}'
        values: 10x30
      - series: 'insi_queue_rate_per_seconds{instance="a",scope="s",queue="sleeps"}'
        values: 60x30
      - series: 'insi_queue_failed_total{instance="a",scope="s",queue="sleeps"}'
        values: 3x30
      # Each job of the backlog fails, and then has a long backoff. A few more are scheduled.
      - series: 'insi_queue_items{instance="a",scope="s",queue="fails",state="ready"}'
        values: 1000-50x20 0x9
      - series: 'insi_queue_items{instance="a",scope="s",queue="fails",state="delayed"}'
        values: 0+55x20 1100x9
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="fails"}'
        values: 15x30
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="fails"}'
        values: 7x30
      - series: 'insi_queue_rate_limit{instance="a",scope="s",queue="fails"}'
        values: 10x30
      - series: 'insi_queue_rate_per_seconds{instance="a",scope="s",queue="fails"}'
        values: 60x30
      - series: 'insi_queue_failed_total{instance="a",scope="s",queue="fails"}'
        values: 0+50x20 1000x9
      # Jobs are postponed for ten minutes, so the first hundred take every turn.
      - series: 'insi_queue_items{instance="a",scope="s",queue="returns",state="ready"}'
        values: 1000 950 900x28
      - series: 'insi_queue_items{instance="a",scope="s",queue="returns",state="delayed"}'
        values: 0 50 100x28
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="returns"}'
        values: 15x30
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="returns"}'
        values: 7x30
      - series: 'insi_queue_rate_limit{instance="a",scope="s",queue="returns"}'
        values: 10x30
      - series: 'insi_queue_rate_per_seconds{instance="a",scope="s",queue="returns"}'
        values: 60x30
      # A few jobs take every turn, while producers push jobs for tomorrow.
      - series: 'insi_queue_items{instance="a",scope="s",queue="scheduled",state="ready"}'
        values: 900x30
      - series: 'insi_queue_items{instance="a",scope="s",queue="scheduled",state="delayed"}'
        values: 0+50x30
      - series: 'insi_queue_resumes_in_seconds{instance="a",scope="s",queue="scheduled"}'
        values: 15x30
      - series: 'insi_queue_completed_total{instance="a",scope="s",queue="scheduled"}'
        values: 7x30
      - series: 'insi_queue_rate_limit{instance="a",scope="s",queue="scheduled"}'
        values: 10x30
      - series: 'insi_queue_rate_per_seconds{instance="a",scope="s",queue="scheduled"}'
        values: 60x30
    promql_expr_test:
      - expr: count by (queue) (count_over_time(ALERTS{alertstate="firing"}[150m]))
        eval_time: 150m
        exp_samples:
          - {labels: '{queue="fails"}', value: 1}
          - {labels: '{queue="returns"}', value: 1}
          - {labels: '{queue="scheduled"}', value: 1}
