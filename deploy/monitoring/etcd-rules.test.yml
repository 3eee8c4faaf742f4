# promtool test rules etcd-rules.test.yml
# The node "a" has the fault. "b" is healthy, and "c" has no port for etcd.
rule_files:
  - etcd-rules.yml
tests:
  - interval: 1m
    input_series:
      - { series: 'distributed_etcd_watchers{instance="a"}', values: '0x10' }
      - { series: 'distributed_etcd_watchers{instance="b"}', values: '0x10' }
      - { series: 'distributed_leader_id{instance="a"}', values: '0x10' }
      - { series: 'distributed_leader_id{instance="b"}', values: '2x10' }
      - { series: 'distributed_leader_id{instance="c"}', values: '0x10' }
      - { series: 'distributed_etcd_handled_total{instance="a", method="Put", code="OK"}', values: '0+540x10' }
      - { series: 'distributed_etcd_handled_total{instance="a", method="Put", code="Unavailable"}', values: '0+180x10' }
      - { series: 'distributed_etcd_handled_total{instance="b", method="Put", code="NotFound"}', values: '0+60x10' }
      - { series: 'distributed_etcd_call_seconds_bucket{instance="a", le="0.25"}', values: '0x10' }
      - { series: 'distributed_etcd_call_seconds_bucket{instance="a", le="+Inf"}', values: '0+60x10' }
      - { series: 'distributed_disk_write_seconds_bucket{instance="a", le="1"}', values: '0x10' }
      - { series: 'distributed_disk_write_seconds_bucket{instance="a", le="+Inf"}', values: '0+60x10' }
      - { series: 'distributed_disk_write_seconds_bucket{instance="c", le="+Inf"}', values: '0+60x10' }
      - { series: 'distributed_memory_logical_bytes{instance="a"}', values: '96x10' }
      - { series: 'distributed_memory_logical_bytes{instance="b"}', values: '96x10' }
      - { series: 'distributed_memory_limit_bytes{instance="a"}', values: '128x10' }
      - { series: 'distributed_memory_limit_bytes{instance="b"}', values: '128x10' }
      - { series: 'distributed_memory_evictable{instance="a"}', values: '0x10' }
      - { series: 'distributed_memory_evictable{instance="b"}', values: '1x10' }
    promql_expr_test:
      - expr: etcd_server_has_leader
        eval_time: 10m
        exp_samples:
          - { labels: 'etcd_server_has_leader{instance="a"}', value: 0 }
          - { labels: 'etcd_server_has_leader{instance="b"}', value: 1 }
      - expr: >-
          sum without (grpc_code) (rate(grpc_server_handled_total{grpc_code="Unavailable"}[5m]))
          / sum without (grpc_code) (rate(grpc_server_handled_total[5m]))
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="a", grpc_method="Put"}', value: 0.25 }
      - expr: rate(etcd_server_proposals_failed_total[5m])
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="a"}', value: 3 }
      - expr: histogram_quantile(0.99, rate(grpc_server_handling_seconds_bucket{grpc_type="unary"}[5m]))
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="a", grpc_type="unary"}', value: 0.25 }
      - expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="a"}', value: 1 }
      - expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="a"}', value: 0.75 }
