# Prometheus rules for guesthand. docs/reference/operating.md says what to do about each.
#
# The rules use the label handler, because job is Prometheus' own. increase() misses what happened before the first
# scrape of a series, such as stalls right after a start. So a young series counts with its whole value.
#
# An alert that has a kind of problem pages exactly while `guesthand status --severity page` lists that kind. The part of its
# rule before "unless" only adds labels, such as the queue, and serves hosts before 0.8.0, which lack guesthand_status_problems.
groups:
  - name: guesthand
    rules:
      - record: guesthand:pages
        expr: max by (kind) (guesthand_status_problems{severity="page"})
      - alert: GuesthandPage
        expr: guesthand:pages{kind!~"broker|database|stuck|backlog|handler|disk|full|key|webhook|queue|restored"} > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "there is a problem of the kind {{ $labels.kind }}; guesthand status names the remedy"
      - alert: GuesthandTicket
        expr: |
          max by (kind) (
            guesthand_status_problems{severity="ticket", kind!~"customers|dead|failing|paused|handler|full|results|versions|eviction"}
          ) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "there is a problem of the kind {{ $labels.kind }}; guesthand status names the remedy"
      - alert: GuesthandDown
        expr: up{job="guesthand"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: GuesthandBrokerAway
        expr: |
          guesthand_queue_up == 0
            unless on () guesthand:pages{kind="broker"} == 0 or on () guesthand:pages{kind="broker"} > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ if $labels.queue }}the broker of queue {{ $labels.queue }} does not answer {{ $labels.instance }}{{ else }}a broker or the store does not answer; guesthand status names it{{ end }}"
      - alert: GuesthandDatabase
        expr: |
          guesthand_database_healthy == 0
            unless on () guesthand:pages{kind="database"} == 0 or on () guesthand:pages{kind="database"} > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: 'database {{ or $labels.database "of handlers" }} is lost or slow for {{ or $labels.instance "a host" }}; guesthand status names the cause'
      - alert: GuesthandQueueStuck
        expr: |
          guesthand_queue_stuck == 1
            unless on () guesthand:pages{kind="stuck"} == 0 or on () guesthand:pages{kind="stuck"} > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: 'messages{{ with $labels.queue }} of queue {{ . }}{{ end }} do not get on at {{ or $labels.instance "a host" }}; guesthand status names the cause'
      - alert: GuesthandQueueOld
        # More messages were ready 15 minutes ago than have run since, so some of them still wait. The age of the oldest message
        # would also count intended delays, and not every broker reports it.
        expr: |
          max by (queue) (guesthand_queue_depth - guesthand_queue_delayed - guesthand_queue_leased) > 0
            and max by (queue) (guesthand_queue_depth offset 15m - guesthand_queue_delayed offset 15m - guesthand_queue_leased offset 15m)
              > sum by (queue) (increase(guesthand_runs_total[15m]))
            unless on () guesthand:pages{kind="backlog"} == 0 or on () guesthand:pages{kind="backlog"} > 0
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "{{ if $labels.queue }}messages of queue {{ $labels.queue }} have been ready for more than 15 minutes; {{ $value }} wait{{ else }}a backlog has waited for 15 minutes; guesthand status names it{{ end }}"
      - alert: GuesthandPaused
        # A paused handler of a customer is not among the problems of the kind paused that status lists.
        expr: max(guesthand_problems{kind="paused"}) > 0 unless max(guesthand_status_problems{kind="paused"}) == 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "a queue or job has been paused for an hour; guesthand status names it"
      - alert: GuesthandQueueGrowing
        # The broker counts a message that a host has put back as delayed.
        expr: |
          max by (queue) (guesthand_queue_depth - guesthand_queue_delayed)
            + sum by (queue) (guesthand_queue_put_back{reason=~"turn|limit"} or 0 * guesthand_queue_depth) > 1000
            and max by (queue) (deriv(guesthand_queue_depth[30m])) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "queue {{ $labels.queue }} has grown for half an hour: {{ $value }} messages"
      - alert: GuesthandDeadLetters
        expr: |
          sum by (queue, handler) (
            guesthand_dead_letters_total > 0 unless last_over_time(guesthand_dead_letters_total[1h] offset 15m)
              or increase(guesthand_dead_letters_total[15m])
          ) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanize }} messages of {{ $labels.handler }} on queue {{ $labels.queue }} became dead letters"
      - alert: GuesthandFailing
        expr: |
          sum by (queue, handler) (rate(guesthand_runs_total{outcome=~"retry|retry-after|permanent"}[10m]))
            / sum by (queue, handler) (rate(guesthand_runs_total[10m])) > 0.2
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the runs of {{ $labels.handler }} on queue {{ $labels.queue }} fail"
      - alert: GuesthandStalls
        expr: |
          sum by (queue, handler) (
            guesthand_runs_total{outcome="stalled"} > 0 unless last_over_time(guesthand_runs_total{outcome="stalled"}[1h] offset 30m)
              or increase(guesthand_runs_total{outcome="stalled"}[30m])
          ) > 3
        labels: { severity: page }
        annotations:
          summary: "workers die, or lose their leases, on {{ $labels.handler }} of queue {{ $labels.queue }}"
      - alert: GuesthandLeasesLost
        expr: sum by (queue, instance) (increase(guesthand_lease_lost_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} lost leases of queue {{ $labels.queue }}: is it short of CPU, or the broker slow?"
      - alert: GuesthandSettleErrors
        expr: sum by (queue, instance) (increase(guesthand_settle_errors_total[15m])) > 0
        labels: { severity: page }
        annotations:
          summary: "the broker refused settlements of queue {{ $labels.queue }}; those messages run again"
      - alert: GuesthandReloadRefused
        expr: |
          guesthand_reloads_total{result="error"} > 0 unless last_over_time(guesthand_reloads_total{result="error"}[1h] offset 15m)
            or increase(guesthand_reloads_total{result="error"}[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "a new version of {{ $labels.handler }} was refused on {{ $labels.instance }}; an older one keeps serving, if there is one"
      - alert: GuesthandHandlerBroken
        expr: |
          guesthand_handler_info{state="broken", handler!~"plan:.*"} == 1
            unless on () guesthand:pages{kind="handler"} == 0 or on () guesthand:pages{kind="handler"} > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ if $labels.handler }}{{ $labels.handler }} cannot be loaded on {{ $labels.instance }}; its messages wait{{ else }}a handler cannot be loaded; guesthand status names it{{ end }}"
      - alert: GuesthandDisk
        expr: |
          guesthand_problems{kind="disk"} > 0
            unless on () guesthand:pages{kind="disk"} == 0 or on () guesthand:pages{kind="disk"} > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: 'the disk of {{ or $labels.instance "a host" }} is full, or its ledger cannot write; guesthand status names the cause'
      - alert: GuesthandLedgerDrops
        expr: increase(guesthand_ledger_dropped_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} could not record {{ $value | humanize }} runs: is its disk full or slow?"
      - alert: GuesthandStoreLosing
        expr: max by (store, place) (guesthand_store_losing) == 1
        labels: { severity: ticket }
        annotations:
          summary: "the store of {{ $labels.store }} is full, and drops or refuses entries; guesthand status names the remedy"
      - alert: GuesthandStoreRefusing
        expr: |
          sum by (store, place) (increase(guesthand_store_refused_total[15m])) > 0
            unless on () guesthand:pages{kind="full"} == 0 or on () guesthand:pages{kind="full"} > 0
        labels: { severity: page }
        annotations:
          summary: "{{ if $labels.store }}the store of {{ $labels.store }} is full, and work that needs it waits or fails{{ else }}a store is full; guesthand status names it{{ end }}"
      - alert: GuesthandResultsUnkept
        expr: guesthand_results_unkept > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "the store has not taken {{ $value }} results, so only {{ $labels.instance }} has them"
      - alert: GuesthandWrongKey
        expr: |
          guesthand_wrong_key == 1
            unless on () guesthand:pages{kind="key"} == 0 or on () guesthand:pages{kind="key"} > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: '{{ or $labels.instance "a host" }} lacks a key with which the store was written; its messages wait'
      - alert: GuesthandVersionsDiffer
        expr: max(guesthand_versions_differ) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "hosts serve different versions of {{ $value }} jobs"
      - alert: GuesthandCanaryUndecided
        expr: max by (handler) (guesthand_canary) > 0
        for: 1d
        labels: { severity: ticket }
        annotations:
          summary: "the canary of {{ $labels.handler }} has run for a day"
      - alert: GuesthandWebhookRefused
        expr: |
          max(guesthand_problems{kind="webhook"}) > 0
            unless on () guesthand:pages{kind="webhook"} == 0 or on () guesthand:pages{kind="webhook"} > 0
        labels: { severity: page }
        annotations:
          summary: "a webhook has refused a signed event; guesthand status names the cause"
      - alert: GuesthandQueueFault
        expr: |
          max(guesthand_problems{kind="queue"}) > 0
            unless on () guesthand:pages{kind="queue"} == 0 or on () guesthand:pages{kind="queue"} > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "a queue has a fault at its broker; guesthand status names the remedy"
      - alert: GuesthandBrokerEvicts
        expr: max(guesthand_problems{kind="eviction"}) > 0
        labels: { severity: ticket }
        annotations:
          summary: "a broker is set to delete data when it is full; guesthand status names it"
      - alert: GuesthandBrokerRestored
        expr: |
          max(guesthand_problems{kind="restored"}) > 0
            unless on () guesthand:pages{kind="restored"} == 0 or on () guesthand:pages{kind="restored"} > 0
        labels: { severity: page }
        annotations:
          summary: "a broker has lost its latest data; guesthand status says from when"
