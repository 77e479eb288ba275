# promtool test rules .packaging/alerts_test.yaml
# The series have the labels that a scrape gives them. host/alerts_test.go tries the rules on a real Prometheus.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'guesthand_dead_letters_total{queue="q", job="guesthand", exported_job="orders", handler="orders", instance="a"}'
        values: "0x20 1x20"
      - series: 'guesthand_queue_up{queue="q", instance="a"}'
        values: "1x20 0x20"
      - series: 'guesthand_runs_total{queue="q", job="guesthand", exported_job="orders", handler="orders", outcome="success"}'
        values: "0+6x40"
      - series: 'guesthand_runs_total{queue="q", job="guesthand", exported_job="orders", handler="orders", outcome="retry"}'
        values: "0+4x40"
    alert_rule_test:
      - eval_time: 20m
        alertname: GuesthandDeadLetters
        exp_alerts: []
      - eval_time: 20m
        alertname: GuesthandBrokerAway
        exp_alerts: []
      - eval_time: 22m
        alertname: GuesthandDeadLetters
        exp_alerts:
          - exp_labels: { severity: ticket, queue: q, handler: orders }
            exp_annotations: { summary: "1 messages of orders on queue q became dead letters" }
      - eval_time: 25m
        alertname: GuesthandBrokerAway
        exp_alerts:
          - exp_labels: { severity: page, queue: q, instance: a }
            exp_annotations: { summary: "the broker of queue q does not answer a" }
      - eval_time: 30m
        alertname: GuesthandFailing
        exp_alerts:
          - exp_labels: { severity: ticket, queue: q, handler: orders }
            exp_annotations: { summary: "40% of the runs of orders on queue q fail" }
  # Dead letters before the first scrape fire once, and not for ever.
  - interval: 1m
    input_series:
      - series: 'guesthand_dead_letters_total{queue="q", job="guesthand", exported_job="orders", handler="orders", instance="a"}'
        values: "3x40"
      - series: 'guesthand_queue_stuck{queue="q", job="guesthand", instance="a"}'
        values: "1x40"
      - series: 'guesthand_database_healthy{database="main", instance="a"}'
        values: "1x10 0x30"
    alert_rule_test:
      - eval_time: 12m
        alertname: GuesthandDatabase
        exp_alerts: []
      - eval_time: 14m
        alertname: GuesthandDatabase
        exp_alerts:
          - exp_labels: { severity: page, database: main, instance: a }
            exp_annotations: { summary: "database main is lost or slow for a; guesthand status names the cause" }
      - eval_time: 1m
        alertname: GuesthandDeadLetters
        exp_alerts:
          - exp_labels: { severity: ticket, queue: q, handler: orders }
            exp_annotations: { summary: "3 messages of orders on queue q became dead letters" }
      - eval_time: 20m
        alertname: GuesthandDeadLetters
        exp_alerts: []
      - eval_time: 3m
        alertname: GuesthandQueueStuck
        exp_alerts:
          - exp_labels: { severity: page, queue: q, job: guesthand, instance: a }
            exp_annotations: { summary: "messages of queue q do not get on at a; guesthand status names the cause" }
