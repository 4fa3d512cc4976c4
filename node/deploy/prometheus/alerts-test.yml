# When each alert fires, and when not: promtool test rules alerts-test.yml
#
# Each case counts the alerts that fire at some moments, by name. In a series, `0x10` is the value 0
# and ten more of the same, and `0+5x10` grows by 5 each time.
rule_files: [alerts.yml]

tests:
  - name: a healthy cluster is silent, also while a node restarts and while data moves
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_members{job="s",state="down"}', values: "0x50 1x3 0x50" }
      - { series: 'starling_partitions_at_risk{job="s"}', values: "0x100" }
      - { series: 'starling_hint_age_seconds{job="s",owner="n2"}', values: "0+60x100" }
      - { series: 'starling_disk_free_bytes{job="s"}', values: "11x100" }
      - { series: 'starling_disk_size_bytes{job="s"}', values: "100x100" }
      - { series: 'starling_log_stalled{job="s"}', values: "0x100" }
      - { series: 'starling_quorum_unmet_total{job="s"}', values: "0+5x100" }
      - { series: 'starling_deadline_exceeded_total{job="s"}', values: "0+4x100" }
      - { series: 'starling_reads_total{job="s"}', values: "0+500x100" }
      - { series: 'starling_writes_total{job="s"}', values: "0+500x100" }
      - { series: 'starling_request_seconds_bucket{job="s",op="get",le="0.5"}', values: "0+995x100" }
      - { series: 'starling_request_seconds_bucket{job="s",op="get",le="+Inf"}', values: "0+1000x100" }
      - { series: 'starling_unverified_partitions{job="s"}', values: "0x30 9x50 0x20" }
      - { series: 'starling_partitions_to_move{job="s",direction="in"}', values: "0x30 100-1x70" }
      - { series: 'starling_start_time_seconds{job="s"}', values: "1x50 2x50" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 35m, exp_samples: [] }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 54m, exp_samples: [] }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 80m, exp_samples: [] }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 99m, exp_samples: [] }

  - name: a member is down for five minutes
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",instance="a",state="up"}', values: "2x20" }
      - { series: 'starling_members{job="s",instance="a",state="down"}', values: "0x5 1x20" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 9m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{ labels: '{alertname="StarlingMemberDown"}', value: 1 }]

  - name: a member was stopped, and stays away
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",instance="a",state="up"}', values: "2x20" }
      - { series: 'starling_members{job="s",instance="a",state="stopped"}', values: "0x5 1x20" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 9m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{ labels: '{alertname="StarlingMemberDown"}', value: 1 }]

  - name: no node answers Prometheus
    interval: 1m
    input_series:
      - { series: 'up{job="s"}', values: "0x20" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 3m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: [{ labels: '{alertname="StarlingMemberDown"}', value: 1 }]

  - name: two of three replicas are away
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_partitions_at_risk{job="s",instance="a"}', values: "0x5 40x20" }
      - { series: 'starling_partitions_at_risk{job="s",instance="b"}', values: "0x5 38x20" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples: [{ labels: '{alertname="StarlingDataAtRisk"}', value: 1 }]

  - name: hints wait for two hours
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_hint_age_seconds{job="s",instance="a",owner="n2"}', values: "7000+60x20" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{ labels: '{alertname="StarlingHintsOld"}', value: 1 }]

  - name: one disk is nearly full, and another one fails
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_disk_free_bytes{job="s",instance="a"}', values: "20-1x20" }
      - { series: 'starling_disk_size_bytes{job="s",instance="a"}', values: "100x20" }
      - { series: 'starling_disk_free_bytes{job="s",instance="b"}', values: "90x20" }
      - { series: 'starling_disk_size_bytes{job="s",instance="b"}', values: "100x20" }
      - { series: 'starling_log_stalled{job="s",instance="b"}', values: "0x5 1x20" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{ labels: '{alertname="StarlingDisk"}', value: 2 }]

  - name: two requests of a hundred fail
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_quorum_unmet_total{job="s"}', values: "0+10x20" }
      - { series: 'starling_deadline_exceeded_total{job="s"}', values: "0+10x20" }
      - { series: 'starling_reads_total{job="s"}', values: "0+500x20" }
      - { series: 'starling_writes_total{job="s"}', values: "0+500x20" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 1m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{ labels: '{alertname="StarlingQuorumUnmet"}', value: 1 }]

  - name: two reads of a hundred take over half a second
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_request_seconds_bucket{job="s",op="get",le="0.5"}', values: "0+980x30" }
      - { series: 'starling_request_seconds_bucket{job="s",op="get",le="1.0"}', values: "0+1000x30" }
      - { series: 'starling_request_seconds_bucket{job="s",op="get",le="+Inf"}', values: "0+1000x30" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 9m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="StarlingSlow"}', value: 1 }]

  - name: a copy is incomplete for over an hour
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_unverified_partitions{job="s",instance="a"}', values: "7x70" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 55m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 65m
        exp_samples: [{ labels: '{alertname="StarlingReplicasDiffer"}', value: 1 }]

  - name: a change of the ring stops half-way
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_partitions_to_move{job="s",instance="a",direction="in"}', values: "0x5 50-5x5 25x60" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 35m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 60m
        exp_samples: [{ labels: '{alertname="StarlingRingStuck"}', value: 1 }]

  - name: a node restarts three times within an hour
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_start_time_seconds{job="s",instance="a"}', values: "1x10 2x10 3x10 4x10" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 30m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="StarlingRestarts"}', value: 1 }]

  - name: one clock falls behind, and that of Prometheus is wrong throughout
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_time_seconds{job="s",instance="a"}', values: "1000+60x30" }
      - { series: 'starling_time_seconds{job="s",instance="b"}', values: "1001+60x30" }
      - { series: 'starling_time_seconds{job="s",instance="c"}', values: "1000+60x9 1560+60x20" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 9m, exp_samples: [] }
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="StarlingClockOff",instance="c"}', value: 1 }]

  - name: dead keys grow during a restart, and later for good
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_dead_keys_growing{job="s",instance="a"}', values: "0x10 1x3 0x15 1x30" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 45m
        exp_samples: [{ labels: '{alertname="StarlingDeadKeysGrow"}', value: 1 }]

  - name: a certificate has two weeks and ten minutes left
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_certificate_expiry_seconds{job="s",instance="a"}', values: "1210200x60" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="StarlingCertificateExpires"}', value: 1 }]

  - name: a node takes no new values
    interval: 1m
    input_series:
      - { series: 'starling_members{job="s",state="up"}', values: "3x100" }
      - { series: 'starling_disk_low{job="s",instance="a"}', values: "0x10 1x10" }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{ labels: '{alertname="StarlingDisk"}', value: 1 }]
