# Alert rules for Prometheus. docs/operating/monitoring.md says what each alert means, and what to do.
# They assume one job for each cluster, with "distributed" in its name.
groups:
  - name: distributed
    rules:
      - alert: DistributedNodeDown
        expr: up{job=~".*distributed.*"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'Prometheus cannot scrape {{ $labels.instance }}.'
      # A node that is back within two minutes raises no other alert. An upgrade and its rollback are two starts.
      - alert: DistributedNodeRestarting
        expr: changes(distributed_starts_total[30m]) > 2
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} keeps restarting.'
      # A target that leaves service discovery has no `up` any more. So this rule remembers each job for a day, and
      # after that it needs at least one job.
      - alert: DistributedClusterDown
        expr: >-
          (group by (job) (last_over_time(up{job=~".*distributed.*"}[1d])) unless on (job) up == 1)
          or label_replace(absent_over_time(up{job=~".*distributed.*"}[1d]), "job", "distributed", "", "")
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'No node of {{ $labels.job }} answers Prometheus.'
      # Only ready nodes count the voters, because a removed one keeps an old list.
      - alert: DistributedNodeMissing
        expr: count by (job) (up) < max by (job) (distributed_voters and distributed_ready == 1)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'A voter of {{ $labels.job }} is not among the targets of Prometheus.'
      # A ready node has a leader, even if Prometheus cannot scrape that one.
      - alert: DistributedNoLeader
        expr: max by (job) (distributed_is_leader) == 0 unless on (job) distributed_ready == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The cluster {{ $labels.job }} has no leader.'
      - alert: DistributedNodeNotReady
        expr: distributed_ready == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is not ready.'
      # Adds up the growth of each minute. `increase` would extrapolate four to more, and count a restart as a change.
      - alert: DistributedFrequentLeaderChanges
        expr: >-
          max by (job) (sum_over_time(
          (distributed_leader_changes_total - distributed_leader_changes_total offset 1m > 0)[15m:1m])) > 4
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The leader of {{ $labels.job }} changes often.'
      - alert: DistributedPeerLagging
        expr: distributed_peer_lag_entries > 5000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.peer }} is far behind its leader.'
      - alert: DistributedSlowMember
        expr: max by (job, member) (avg_over_time(distributed_member_slow[2m])) > 0.5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.member }} is clearly slower than the other members.'
      - alert: DistributedSlowCommits
        expr: histogram_quantile(0.99, rate(distributed_commit_seconds_bucket[5m])) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Writes at {{ $labels.instance }} are slow.'
      - alert: DistributedSlowDisk
        expr: histogram_quantile(0.99, rate(distributed_disk_write_seconds_bucket[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The disk of {{ $labels.instance }} is slow.'
      - alert: DistributedEventLoopDelayed
        expr: histogram_quantile(0.99, rate(distributed_event_loop_delay_seconds_bucket[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The event loop of {{ $labels.instance }} is delayed.'
      - alert: DistributedRequestsFailing
        expr: sum by (job, instance) (rate(distributed_errors_total{kind=~"no-leader|timeout|unknown-outcome"}[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Requests at {{ $labels.instance }} time out.'
      - alert: DistributedMemoryNearLimit
        expr: |
          max by (job) (
            distributed_memory_logical_bytes / distributed_memory_limit_bytes unless distributed_memory_evictable == 1
          ) > 0.85
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The data of {{ $labels.job }} is near the memory limit.'
      - alert: DistributedKeysNearLimit
        expr: |
          max by (job) (
            distributed_memory_keys_bytes / (distributed_memory_keys_limit_bytes > 0)
              unless distributed_memory_evictable == 1
          ) > 0.85
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The keys of {{ $labels.job }} are near their limit.'
      - alert: DistributedHistoryTooShort
        expr: >-
          count by (job, history) (distributed_history_bytes > 0.95 * distributed_history_limit_bytes
          and time() - distributed_history_oldest_timestamp_seconds < 0.95 * distributed_history_keep_seconds)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The history {{ $labels.history }} is full, and forgets changes early.'
      # Only the leader counts. A series that begins above 0, because its history is new, shows a loss too.
      - alert: DistributedHistoryLost
        expr: >-
          count by (job, history) (increase(distributed_history_losses_total[1h]) > 0
          or (distributed_history_losses_total > 0 unless last_over_time(distributed_history_losses_total[1d] offset 1h)))
        labels:
          severity: warning
        annotations:
          summary: 'The kept history {{ $labels.history }} has lost changes before their time.'
      - alert: DistributedDiskSpaceLow
        expr: distributed_disk_free_bytes < 2 * distributed_memory_logical_bytes + 128 * 1024 * 1024
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The disk of {{ $labels.instance }} has little free space.'
      - alert: DistributedDiskFull
        expr: distributed_disk_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} refuses writes for lack of disk space.'
      - alert: DistributedConnectionsNearLimit
        expr: distributed_connections / distributed_connections_limit > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is near its limit of connections.'
      - alert: DistributedBackupTooOld
        expr: time() - max by (job) (max_over_time(distributed_last_backup_timestamp_seconds[26h])) > 26 * 3600
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The cluster {{ $labels.job }} has had no backup for 26 hours.'
      # A node that has never fed an archive reports 0, so a cluster without one gets no alert.
      # Raise the threshold for an --interval above 90s: an idle cluster stores a segment every six intervals.
      - alert: DistributedArchiveTooOld
        expr: time() - max by (job) (max_over_time(distributed_archived_timestamp_seconds[26h]) > 0) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The continuous backup of {{ $labels.job }} has stored nothing for 10 minutes.'
      - alert: DistributedCertificateExpiring
        expr: distributed_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'A certificate of {{ $labels.instance }} expires within 14 days.'
      - alert: DistributedClientCertificateExpiring
        expr: max by (job) (distributed_expiring_client_certificates) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The certificate of a client of {{ $labels.job }} expires soon.'
      - alert: DistributedStateMismatch
        expr: max by (job) (increase(distributed_state_hash_mismatches_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: 'Members of {{ $labels.job }} have held different data.'
