# Recording rules that give our metrics the names which etcd's alerts use. docs/operating/monitoring.md lists the alerts.
# Only a node with --etcd-port has distributed_etcd_watchers, so the rules leave out other nodes.
groups:
  - name: distributed-etcd
    rules:
      - record: etcd_server_has_leader
        expr: (distributed_leader_id > bool 0) and distributed_etcd_watchers
      - record: etcd_server_is_leader
        expr: distributed_is_leader and distributed_etcd_watchers
      - record: etcd_server_leader_changes_seen_total
        expr: distributed_leader_changes_total and distributed_etcd_watchers
      - record: grpc_server_handled_total
        expr: >-
          sum without (method, code) (label_replace(
          label_replace(distributed_etcd_handled_total, "grpc_method", "$1", "method", "(.*)"),
          "grpc_code", "$1", "code", "(.*)"))
      - record: grpc_server_handling_seconds_bucket
        expr: distributed_etcd_call_seconds_bucket
        labels:
          grpc_type: unary
      - record: etcd_server_proposals_failed_total
        expr: >-
          sum without (method, code)
          (distributed_etcd_handled_total{method=~"Put|DeleteRange|Txn", code=~"Unavailable|DeadlineExceeded"})
      - record: etcd_disk_wal_fsync_duration_seconds_bucket
        expr: distributed_disk_write_seconds_bucket and ignoring (le) distributed_etcd_watchers
      - record: etcd_disk_backend_commit_duration_seconds_bucket
        expr: distributed_commit_seconds_bucket and ignoring (le) distributed_etcd_watchers
      - record: etcd_mvcc_db_total_size_in_bytes
        expr: distributed_memory_logical_bytes and distributed_etcd_watchers
      # Caches and windows may fill the memory in a healthy cluster, so there is no quota while they can make space.
      - record: etcd_server_quota_backend_bytes
        expr: distributed_memory_limit_bytes > 0 and distributed_etcd_watchers unless distributed_memory_evictable == 1
      - record: etcd_debugging_mvcc_watcher_total
        expr: distributed_etcd_watchers
      - record: etcd_debugging_mvcc_slow_watcher_total
        expr: distributed_etcd_lagging_watchers
      - record: etcd_debugging_mvcc_current_revision
        expr: distributed_revision and distributed_etcd_watchers
      - record: etcd_debugging_mvcc_compact_revision
        expr: distributed_etcd_compacted_revision
