# promtool test rules alerts.test.yml
# For each alert, the job "distributed" has the fault, and the job "distributed-healthy" comes close to it.
rule_files:
  - alerts.yml
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="distributed", instance="n1"}', values: '1 0x10' }
      - { series: 'up{job="distributed-healthy", instance="n1"}', values: '1 0 1x10' }
    alert_rule_test:
      - alertname: DistributedNodeDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'Prometheus cannot scrape n1.' }
  - interval: 75s
    input_series:
      - { series: 'distributed_starts_total{job="distributed", instance="n1"}', values: '1+1x10' }
      - { series: 'distributed_starts_total{job="distributed-healthy", instance="n1"}', values: '7 8 9x8' }
    alert_rule_test:
      - alertname: DistributedNodeRestarting
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'n1 keeps restarting.' }
  # All nodes are down, or have left service discovery.
  - interval: 1m
    input_series:
      - { series: 'up{job="distributed", instance="n1"}', values: '1 0x10' }
      - { series: 'up{job="distributed", instance="n2"}', values: '1 stale' }
      - { series: 'up{job="distributed-gone", instance="n1"}', values: '1 stale' }
      - { series: 'up{job="distributed-healthy", instance="n1"}', values: '1 0x10' }
      - { series: 'up{job="distributed-healthy", instance="n2"}', values: '1x10' }
      - { series: 'up{job="other", instance="n1"}', values: '0x10' }
    alert_rule_test:
      - alertname: DistributedClusterDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: distributed }
            exp_annotations: { summary: 'No node of distributed answers Prometheus.' }
          - exp_labels: { severity: critical, job: distributed-gone }
            exp_annotations: { summary: 'No node of distributed-gone answers Prometheus.' }
  # The job has no target at all, or another name.
  - interval: 1m
    input_series:
      - { series: 'up{job="other", instance="n1"}', values: '1x10' }
    alert_rule_test:
      - alertname: DistributedClusterDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: distributed }
            exp_annotations: { summary: 'No node of distributed answers Prometheus.' }
  # n3 leaves service discovery. In the healthy job it comes back under another address, and n2 has been removed.
  - interval: 1m
    input_series:
      - { series: 'up{job="distributed", instance="n1"}', values: '1x10' }
      - { series: 'up{job="distributed", instance="n2"}', values: '1x10' }
      - { series: 'up{job="distributed", instance="n3"}', values: '1 stale' }
      - { series: 'distributed_ready{job="distributed", instance="n1"}', values: '1x10' }
      - { series: 'distributed_voters{job="distributed", instance="n1"}', values: '3x10' }
      - { series: 'up{job="distributed-healthy", instance="n1"}', values: '1x10' }
      - { series: 'up{job="distributed-healthy", instance="n2"}', values: '1x10' }
      - { series: 'up{job="distributed-healthy", instance="n3"}', values: '1x5 stale' }
      - { series: 'up{job="distributed-healthy", instance="n3-new"}', values: '_x9 1 1' }
      - { series: 'distributed_ready{job="distributed-healthy", instance="n1"}', values: '1x10' }
      - { series: 'distributed_voters{job="distributed-healthy", instance="n1"}', values: '3x10' }
      - { series: 'distributed_ready{job="distributed-healthy", instance="n2"}', values: '0x10' }
      - { series: 'distributed_voters{job="distributed-healthy", instance="n2"}', values: '5x10' }
    alert_rule_test:
      - alertname: DistributedNodeMissing
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: distributed }
            exp_annotations: { summary: 'A voter of distributed is not among the targets of Prometheus.' }
  # The leader runs, but is not scraped.
  - interval: 1m
    input_series:
      - { series: 'distributed_is_leader{job="distributed-healthy", instance="n1"}', values: '0x10' }
      - { series: 'distributed_ready{job="distributed-healthy", instance="n1"}', values: '1x10' }
    alert_rule_test:
      - alertname: DistributedNoLeader
        eval_time: 10m
        exp_alerts: []
  - interval: 1m
    input_series:
      - { series: 'distributed_is_leader{job="distributed", instance="n1"}', values: '0x10' }
      - { series: 'distributed_is_leader{job="distributed", instance="n2"}', values: '0x10' }
      - { series: 'distributed_is_leader{job="distributed-healthy", instance="n1"}', values: '0x10' }
      - { series: 'distributed_is_leader{job="distributed-healthy", instance="n2"}', values: '1x10' }
    alert_rule_test:
      - alertname: DistributedNoLeader
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: distributed }
            exp_annotations: { summary: 'The cluster distributed has no leader.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_ready{job="distributed", instance="n1"}', values: '0x10' }
      - { series: 'distributed_ready{job="distributed-healthy", instance="n1"}', values: '0 0 1x10' }
    alert_rule_test:
      - alertname: DistributedNodeNotReady
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'n1 is not ready.' }
  # Five changes; and four, of which n2 sees all after its restart.
  - interval: 1m
    input_series:
      - { series: 'distributed_leader_changes_total{job="distributed", instance="n1"}', values: '7x20 8 9 10 11 12x20' }
      - { series: 'distributed_leader_changes_total{job="distributed-healthy", instance="n1"}', values: '7x20 8 9 10 11x20' }
      - { series: 'distributed_leader_changes_total{job="distributed-healthy", instance="n2"}', values: '7x18 1 1 2 3 4 5x20' }
    alert_rule_test:
      - alertname: DistributedFrequentLeaderChanges
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed }
            exp_annotations: { summary: 'The leader of distributed changes often.' }
      - alertname: DistributedFrequentLeaderChanges
        eval_time: 40m
        exp_alerts: []
  - interval: 1m
    input_series:
      - { series: 'distributed_peer_lag_entries{job="distributed", instance="n1", peer="2"}', values: '9000x10' }
      - { series: 'distributed_peer_lag_entries{job="distributed-healthy", instance="n1", peer="2"}', values: '3x10' }
    alert_rule_test:
      - alertname: DistributedPeerLagging
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1, peer: '2' }
            exp_annotations: { summary: 'Node 2 is far behind its leader.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_member_slow{job="distributed", instance="n1", member="3"}', values: '1x10' }
      - { series: 'distributed_member_slow{job="distributed", instance="n2", member="3"}', values: '1x10' }
      - { series: 'distributed_member_slow{job="distributed", instance="n2", member="1"}', values: '0x10' }
      - { series: 'distributed_member_slow{job="distributed-healthy", instance="n1", member="3"}', values: '0x8 1 0' }
    alert_rule_test:
      - alertname: DistributedSlowMember
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, member: '3' }
            exp_annotations: { summary: 'Node 3 is clearly slower than the other members.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_commit_seconds_bucket{job="distributed", instance="n1", le="0.5"}', values: '0+50x10' }
      - { series: 'distributed_commit_seconds_bucket{job="distributed", instance="n1", le="1"}', values: '0+100x10' }
      - { series: 'distributed_commit_seconds_bucket{job="distributed", instance="n1", le="+Inf"}', values: '0+100x10' }
      - { series: 'distributed_commit_seconds_bucket{job="distributed-healthy", instance="n1", le="0.5"}', values: '0+100x10' }
      - { series: 'distributed_commit_seconds_bucket{job="distributed-healthy", instance="n1", le="1"}', values: '0+100x10' }
      - { series: 'distributed_commit_seconds_bucket{job="distributed-healthy", instance="n1", le="+Inf"}', values: '0+100x10' }
    alert_rule_test:
      - alertname: DistributedSlowCommits
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'Writes at n1 are slow.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_disk_write_seconds_bucket{job="distributed", instance="n1", le="0.1"}', values: '0+50x10' }
      - { series: 'distributed_disk_write_seconds_bucket{job="distributed", instance="n1", le="0.25"}', values: '0+100x10' }
      - { series: 'distributed_disk_write_seconds_bucket{job="distributed", instance="n1", le="+Inf"}', values: '0+100x10' }
      - { series: 'distributed_disk_write_seconds_bucket{job="distributed-healthy", instance="n1", le="0.1"}', values: '0+100x10' }
      - { series: 'distributed_disk_write_seconds_bucket{job="distributed-healthy", instance="n1", le="0.25"}', values: '0+100x10' }
      - { series: 'distributed_disk_write_seconds_bucket{job="distributed-healthy", instance="n1", le="+Inf"}', values: '0+100x10' }
    alert_rule_test:
      - alertname: DistributedSlowDisk
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'The disk of n1 is slow.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_event_loop_delay_seconds_bucket{job="distributed", instance="n1", le="0.1"}', values: '0+50x10' }
      - { series: 'distributed_event_loop_delay_seconds_bucket{job="distributed", instance="n1", le="0.25"}', values: '0+100x10' }
      - { series: 'distributed_event_loop_delay_seconds_bucket{job="distributed", instance="n1", le="+Inf"}', values: '0+100x10' }
      - { series: 'distributed_event_loop_delay_seconds_bucket{job="distributed-healthy", instance="n1", le="0.1"}', values: '0+100x10' }
      - { series: 'distributed_event_loop_delay_seconds_bucket{job="distributed-healthy", instance="n1", le="0.25"}', values: '0+100x10' }
      - { series: 'distributed_event_loop_delay_seconds_bucket{job="distributed-healthy", instance="n1", le="+Inf"}', values: '0+100x10' }
    alert_rule_test:
      - alertname: DistributedEventLoopDelayed
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'The event loop of n1 is delayed.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_errors_total{job="distributed", instance="n1", kind="timeout"}', values: '0+60x10' }
      - { series: 'distributed_errors_total{job="distributed-healthy", instance="n1", kind="syntax"}', values: '0+60x10' }
    alert_rule_test:
      - alertname: DistributedRequestsFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'Requests at n1 time out.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_memory_logical_bytes{job="distributed", instance="n1"}', values: '90x10' }
      - { series: 'distributed_memory_limit_bytes{job="distributed", instance="n1"}', values: '100x10' }
      - { series: 'distributed_memory_logical_bytes{job="distributed-healthy", instance="n1"}', values: '80x10' }
      - { series: 'distributed_memory_limit_bytes{job="distributed-healthy", instance="n1"}', values: '100x10' }
      - { series: 'distributed_memory_logical_bytes{job="distributed-cache", instance="n1"}', values: '97x10' }
      - { series: 'distributed_memory_limit_bytes{job="distributed-cache", instance="n1"}', values: '100x10' }
      - { series: 'distributed_memory_evictable{job="distributed-cache", instance="n1"}', values: '1x10' }
    alert_rule_test:
      - alertname: DistributedMemoryNearLimit
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed }
            exp_annotations: { summary: 'The data of distributed is near the memory limit.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_memory_keys_bytes{job="distributed", instance="n1"}', values: '900x10' }
      - { series: 'distributed_memory_keys_limit_bytes{job="distributed", instance="n1"}', values: '1000x10' }
      - { series: 'distributed_memory_keys_bytes{job="distributed-small", instance="n1"}', values: '900x10' }
      - { series: 'distributed_memory_keys_limit_bytes{job="distributed-small", instance="n1"}', values: '0x10' }
    alert_rule_test:
      - alertname: DistributedKeysNearLimit
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed }
            exp_annotations: { summary: 'The keys of distributed are near their limit.' }
  - interval: 1m
    input_series:
      - series: 'distributed_history_bytes{job="distributed", instance="n1", history="0:c/"}'
        values: '99x10'
      - series: 'distributed_history_limit_bytes{job="distributed", instance="n1", history="0:c/"}'
        values: '100x10'
      - series: 'distributed_history_keep_seconds{job="distributed", instance="n1", history="0:c/"}'
        values: '86400x10'
      - series: 'distributed_history_oldest_timestamp_seconds{job="distributed", instance="n1", history="0:c/"}'
        values: '1x10'
      - series: 'distributed_history_bytes{job="distributed-healthy", instance="n1", history="0:c/"}'
        values: '99x10'
      - series: 'distributed_history_limit_bytes{job="distributed-healthy", instance="n1", history="0:c/"}'
        values: '100x10'
      - series: 'distributed_history_keep_seconds{job="distributed-healthy", instance="n1", history="0:c/"}'
        values: '300x10'
      - series: 'distributed_history_oldest_timestamp_seconds{job="distributed-healthy", instance="n1", history="0:c/"}'
        values: '1x10'
    alert_rule_test:
      - alertname: DistributedHistoryTooShort
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, history: '0:c/' }
            exp_annotations: { summary: 'The history 0:c/ is full, and forgets changes early.' }
  - interval: 1m
    input_series:
      - series: 'distributed_history_losses_total{job="distributed", instance="n1", history="0:c/"}'
        values: '0x70 1x80'
      - series: 'distributed_history_losses_total{job="distributed", instance="n2", history="0:c/"}'
        values: '0x150'
      - series: 'distributed_history_losses_total{job="distributed", instance="n1", history="0:new/"}'
        values: '_x70 1x80'
      # Old losses, and a restart.
      - series: 'distributed_history_losses_total{job="distributed-healthy", instance="n1", history="0:c/"}'
        values: '3x70 0x80'
      # A history without an age at its size.
      - series: 'distributed_history_losses_total{job="distributed-healthy", instance="n1", history="0:old/"}'
        values: '0x150'
      - series: 'distributed_history_bytes{job="distributed-healthy", instance="n1", history="0:old/"}'
        values: '100x150'
      - series: 'distributed_history_limit_bytes{job="distributed-healthy", instance="n1", history="0:old/"}'
        values: '100x150'
    alert_rule_test:
      - alertname: DistributedHistoryLost
        eval_time: 75m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, history: '0:c/' }
            exp_annotations: { summary: 'The kept history 0:c/ has lost changes before their time.' }
          - exp_labels: { severity: warning, job: distributed, history: '0:new/' }
            exp_annotations: { summary: 'The kept history 0:new/ has lost changes before their time.' }
      - alertname: DistributedHistoryLost
        eval_time: 145m
        exp_alerts: []
  - interval: 1m
    input_series:
      - { series: 'distributed_disk_free_bytes{job="distributed", instance="n1"}', values: '1000000000x10' }
      - { series: 'distributed_memory_logical_bytes{job="distributed", instance="n1"}', values: '500000000x10' }
      - { series: 'distributed_disk_free_bytes{job="distributed-healthy", instance="n1"}', values: '1000000000x10' }
      - { series: 'distributed_memory_logical_bytes{job="distributed-healthy", instance="n1"}', values: '100000000x10' }
    alert_rule_test:
      - alertname: DistributedDiskSpaceLow
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'The disk of n1 has little free space.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_disk_full{job="distributed", instance="n1"}', values: '1x10' }
      - { series: 'distributed_disk_full{job="distributed-healthy", instance="n1"}', values: '0x10' }
    alert_rule_test:
      - alertname: DistributedDiskFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: distributed, instance: n1 }
            exp_annotations: { summary: 'n1 refuses writes for lack of disk space.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_connections{job="distributed", instance="n1"}', values: '900x10' }
      - { series: 'distributed_connections_limit{job="distributed", instance="n1"}', values: '1000x10' }
      - { series: 'distributed_connections{job="distributed-healthy", instance="n1"}', values: '700x10' }
      - { series: 'distributed_connections_limit{job="distributed-healthy", instance="n1"}', values: '1000x10' }
    alert_rule_test:
      - alertname: DistributedConnectionsNearLimit
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'n1 is near its limit of connections.' }
  - interval: 1h
    input_series:
      - { series: 'distributed_last_backup_timestamp_seconds{job="distributed", instance="n1"}', values: '3600x30' }
      - { series: 'distributed_last_backup_timestamp_seconds{job="distributed-healthy", instance="n1"}', values: '0x20 72000 0x8' }
    alert_rule_test:
      - alertname: DistributedBackupTooOld
        eval_time: 29h
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed }
            exp_annotations: { summary: 'The cluster distributed has had no backup for 26 hours.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_archived_timestamp_seconds{job="distributed", instance="n1"}', values: '0 60 120 0x20' }
      - { series: 'distributed_archived_timestamp_seconds{job="distributed-healthy", instance="n1"}', values: '60x22' }
      - { series: 'distributed_archived_timestamp_seconds{job="distributed-healthy", instance="n2"}', values: '0+60x22' }
      - { series: 'distributed_archived_timestamp_seconds{job="distributed-without", instance="n1"}', values: '0x22' }
    alert_rule_test:
      - alertname: DistributedArchiveTooOld
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed }
            exp_annotations: { summary: 'The continuous backup of distributed has stored nothing for 10 minutes.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_certificate_expiry_timestamp_seconds{job="distributed", instance="n1"}', values: '864000x10' }
      - { series: 'distributed_certificate_expiry_timestamp_seconds{job="distributed-healthy", instance="n1"}', values: '8640000x10' }
    alert_rule_test:
      - alertname: DistributedCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed, instance: n1 }
            exp_annotations: { summary: 'A certificate of n1 expires within 14 days.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_expiring_client_certificates{job="distributed", instance="n1"}', values: '1x10' }
      - { series: 'distributed_expiring_client_certificates{job="distributed-healthy", instance="n1"}', values: '0x10' }
    alert_rule_test:
      - alertname: DistributedClientCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: distributed }
            exp_annotations: { summary: 'The certificate of a client of distributed expires soon.' }
  - interval: 1m
    input_series:
      - { series: 'distributed_state_hash_mismatches_total{job="distributed", instance="n1"}', values: '0 0 1x10' }
      - { series: 'distributed_state_hash_mismatches_total{job="distributed-healthy", instance="n1"}', values: '0x10' }
    alert_rule_test:
      - alertname: DistributedStateMismatch
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: distributed }
            exp_annotations: { summary: 'Members of distributed have held different data.' }
