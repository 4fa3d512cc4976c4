# Alerts for a Starling cluster. `summary` says what is wrong, and `action` what to do.
#
# `severity: page` is for what needs a person now, `ticket` for what can wait until the morning.
# alerts-test.yml says when each one fires, and when not: node/deploy/check runs it.
groups:
  - name: starling
    rules:
      - alert: StarlingMemberDown
        expr: max by (job) (starling_members{state!="up"}) > 0 or absent(starling_members)
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A member is down or stopped, or no node answers Prometheus.
          action: See which one with `starling status`, and start it again. If its machine is dead for good, replace it.

      - alert: StarlingDataAtRisk
        expr: max by (job) (starling_partitions_at_risk) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} partitions have one live copy or none: one more failure can lose data."
          action: Bring the members back that are down. Stop no other node, and change no disk, before that.

      - alert: StarlingHintsOld
        expr: max by (job, owner) (starling_hint_age_seconds) > 7200
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: Writes for {{ $labels.owner }} have waited for {{ $value | humanizeDuration }}.
          action: Start {{ $labels.owner }} again, or replace it. If it is up, its log says why it takes no hints.

      - alert: StarlingDisk
        expr: starling_disk_free_bytes / starling_disk_size_bytes < 0.1 or starling_log_stalled > 0 or starling_disk_low > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: The disk of {{ $labels.instance }} is over 90 % full, or the node cannot write to it.
          action: See the reason in `starling status`. Make room, add nodes, or give the node a new disk.

      - alert: StarlingDeadKeysGrow
        expr: max by (job) (avg_over_time(starling_dead_keys_growing[10m])) > 0.5
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: Keys are deleted or expire faster than they are collected, so the disks fill.
          action: Start or remove the storage nodes that are down. `starling status` shows what the collection waits for.

      - alert: StarlingCertificateExpires
        expr: starling_certificate_expiry_seconds - time() < 14 * 86400
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The certificate of {{ $labels.instance }} expires within two weeks, or has expired.
          action: Replace the files in `security.certificate` and `security.key`. The node needs no restart.

      - alert: StarlingQuorumUnmet
        expr: |
          sum by (job) (rate(starling_quorum_unmet_total[5m]) + rate(starling_deadline_exceeded_total[5m]))
            / sum by (job) (rate(starling_reads_total[5m]) + rate(starling_writes_total[5m])) > 0.01
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of all requests fail, since too few replicas answer in time."
          action: Bring the members back that are down. If all are up, look for a slow disk or network among them.

      - alert: StarlingSlow
        expr: histogram_quantile(0.99, sum by (job, op, le) (rate(starling_request_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: One {{ $labels.op }} of a hundred takes over {{ $value | humanizeDuration }}.
          action: Search the nodes' logs for `slow request`. Each such line says which replica took the time.

      - alert: StarlingReplicasDiffer
        expr: starling_unverified_partitions > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: For an hour, {{ $labels.instance }} may have lacked writes in {{ $value }} partitions.
          action: Ask it with `starling status` what the comparison waits for. Most often another replica is away.

      - alert: StarlingRingStuck
        expr: |
          sum by (job) (starling_partitions_to_move) > 0
            unless sum by (job) (changes(starling_partitions_to_move[30m])) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A change of the ring stands still: {{ $value }} partitions wait to be moved."
          action: "`starling cluster watch` shows which node they wait for. Bring it back, or remove it."

      - alert: StarlingRestarts
        expr: changes(starling_start_time_seconds[1h]) > 2
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times within an hour."
          action: Read the last lines of its log before each start. If there are none, the system may have killed it for want of memory.

      # Nodes are scraped at different moments, and the clock of Prometheus may be wrong too.
      - alert: StarlingClockOff
        expr: |
          abs(
            (starling_time_seconds - timestamp(starling_time_seconds))
              - on (job) group_left
            quantile by (job) (0.5, starling_time_seconds - timestamp(starling_time_seconds))
          ) >= 2
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}.
          action: Correct it, and check its time service. A second fault can shift the expiry of values and locks.
