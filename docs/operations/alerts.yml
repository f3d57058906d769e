# Alert rules for Prometheus. `runbook` says in one line what to do, and `runbook_url` names the section with the steps.
# To make it a link, put the address of your copy of the manual before `runbook.md`.
groups:
  - name: ashlar
    rules:
      - alert: AshlarUnavailable
        expr: max(ashlar_cluster_health{verdict="unavailable"}) == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: The cluster cannot take writes, or nobody can tell.
          runbook: "`ashlar admin status` names the reason. Without a leader: start the namenodes that are down."
          runbook_url: runbook.md#unhealthy-cluster
      - alert: AshlarDegraded
        expr: max(ashlar_cluster_health{verdict="degraded"}) == 1
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: The cluster has had less redundancy or room than it should have for half an hour.
          runbook: "`ashlar admin status` lists the reasons."
          runbook_url: runbook.md#unhealthy-cluster
      - alert: AshlarBlocksMissing
        expr: max(ashlar_namenode_missing_blocks) > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} blocks have no good replica: their files cannot be read."
          runbook: "`ashlar admin fsck` names the files. Bring back the datanodes that are dead before anything else."
          runbook_url: runbook.md#too-few-replicas
      - alert: AshlarBlocksUnderReplicated
        expr: max(ashlar_namenode_under_replicated_blocks) > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} blocks have had too few replicas for an hour."
          runbook: Repair makes no progress. See whether there are enough datanodes with room, and why copies fail.
          runbook_url: runbook.md#too-few-replicas
      - alert: AshlarStripesWithoutMargin
        expr: sum(max by (margin) (ashlar_namenode_stripes{margin=~"-1|0"})) > 0
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} stripes cannot survive the loss of another host."
          runbook: Stop no datanode, and bring back those that are dead. `ashlar admin doctor` shows whether the rebuild is stuck.
          runbook_url: runbook.md#degraded-stripes
      - alert: AshlarStripesDegraded
        expr: max(ashlar_namenode_stripes_degraded) > 0
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} stripes are degraded, and some have been for two hours."
          runbook: "`ashlar admin doctor` names the cause. If the number is falling, the rebuild is in progress."
          runbook_url: runbook.md#degraded-stripes
      - alert: AshlarStripesCrowded
        expr: max(ashlar_namenode_stripes_crowded) > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} stripes may not survive the loss of a rack."
          runbook: Return the lost datanode, add one to another rack, or decommission the lost one.
          runbook_url: runbook.md#crowded-stripes
      - alert: AshlarStripesStuck
        expr: max(ashlar_namenode_stripes_stuck) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} stripes cannot be rebuilt, moved or retired."
          runbook: "`ashlar admin doctor` names the reason: too few hosts, too little space, or lost data."
          runbook_url: runbook.md#stuck-stripes
      - alert: AshlarWrongParity
        expr: max(delta(ashlar_namenode_parity_mismatches[1h])) > 0
        labels: { severity: page }
        annotations:
          summary: A check has found wrong parity, and coding is paused.
          runbook: The log of the leader names the datanodes. Test the memory of their hosts before you resume the task `coding`.
          runbook_url: runbook.md#wrong-parity
      - alert: AshlarCodingBlocked
        expr: max by (reason) (ashlar_namenode_coding_waiting_bytes{reason!~"queued|too_few_blocks"}) > 0
        for: 6h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} bytes are due to be coded and keep their replicas: {{ $labels.reason }}."
          runbook: "`ashlar admin doctor` names the class and the remedy."
          runbook_url: runbook.md#waiting-blocks
      - alert: AshlarReplicasMisplaced
        expr: max(ashlar_namenode_misplaced_bytes) > 0 and max(ashlar_namenode_misplaced_bytes) >= max(ashlar_namenode_misplaced_bytes offset 6h)
        for: 6h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} bytes are on other media than their classes request, and the amount is not falling."
          runbook: "`ashlar admin doctor` names a medium that is missing or full."
          runbook_url: runbook.md#unavailable-medium
      - alert: AshlarReplicasDamaged
        expr: max(ashlar_namenode_corrupt_replicas) > 0 or sum(increase(ashlar_datanode_scrub_damaged_total[1h])) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: Replicas are damaged.
          runbook: They are replaced by themselves. More than a few on one volume mean a disk that is to be replaced.
          runbook_url: runbook.md#damaged-replicas
      - alert: AshlarNamenodeDown
        expr: up{job="ashlar-namenode"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Namenode {{ $labels.instance }} does not answer."
          runbook: Start it. One that cannot come back is replaced, see namenodes.md.
          runbook_url: runbook.md#lost-namenode
      - alert: AshlarNoLeader
        expr: sum(ashlar_namenode_leads) == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: No namenode leads.
          runbook: A majority of the namenodes must run and reach each other.
          runbook_url: runbook.md#no-majority
      - alert: AshlarLeaderChanges
        expr: max(increase(ashlar_namenode_leader_changes_total[15m])) > 6
        labels: { severity: ticket }
        annotations:
          summary: The lead changes hands again and again.
          runbook: A slow disk or a full CPU of a namenode. Compare the duration of log syncs on them.
          runbook_url: runbook.md#stalled-namenode
      - alert: AshlarNamenodeBehind
        expr: max(ashlar_namenode_commit_index) - min(ashlar_namenode_applied_index) > 100000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A namenode is far behind the others.
          runbook: Its disk or its CPU cannot keep up, or it fetches the state anew.
          runbook_url: runbook.md#stalled-namenode
      - alert: AshlarDiskStalled
        expr: max(ashlar_namenode_stalled) == 1
        for: 30s
        labels: { severity: page }
        annotations:
          summary: The disk of a namenode does not finish a write.
          runbook: The lead has been handed over. Look at the disk; replace the namenode if need be.
          runbook_url: runbook.md#stalled-namenode
      - alert: AshlarLogStalled
        expr: max(ashlar_namenode_commit_wait_seconds) > 10
        labels: { severity: page }
        annotations:
          summary: The leader commits nothing, although changes wait.
          runbook: Check the disks of the other namenodes and the network to them; then restart the leader.
          runbook_url: runbook.md#stalled-log
      - alert: AshlarStateDamaged
        expr: ashlar_namenode_state_damaged == 1
        labels: { severity: page }
        annotations:
          summary: The state of a namenode is damaged.
          runbook: Replace the namenode with the commands that ashlar admin doctor prints.
          runbook_url: runbook.md#damaged-state
      - alert: AshlarClockDisputed
        expr: ashlar_namenode_clock_disputed == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The clock of a namenode differs from half of the nodes or more.
          runbook: Synchronize the clock that ashlar admin doctor names. No data expires while this namenode leads.
          runbook_url: runbook.md#clock-skew
      - alert: AshlarTimeAhead
        expr: max(ashlar_namenode_time_ahead_seconds) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The time of the cluster is ahead of its clocks, and removed data is not freed.
          runbook: Check that the clocks are right now, and run ashlar admin rewind-time.
          runbook_url: runbook.md#time-ahead
      - alert: AshlarNamenodeOverloaded
        expr: rate(ashlar_namenode_refusals_total{kind=~"busy|descriptors"}[2m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing requests or clients."
          runbook: For the kind descriptors, raise its hard limit. Otherwise check the disks of the namenodes, and slow down the busiest clients.
          runbook_url: runbook.md#overload
      - alert: AshlarLogSyncSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(ashlar_namenode_log_sync_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Syncs of the log take {{ $value }} s on {{ $labels.instance }}: every update waits for them."
          runbook: Something else writes to that disk, or it fails.
          runbook_url: runbook.md#stalled-namenode
      - alert: AshlarNamenodeDiskFilling
        expr: ashlar_namenode_dir_free_bytes / (ashlar_namenode_dir_capacity_bytes > 0) < 0.10
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The disk of namenode {{ $labels.instance }} has less than a tenth left."
          runbook: Free space there. A namenode stops when its disk is full; two of three that stop are an outage.
          runbook_url: runbook.md#full-namenode-disk
      - alert: AshlarQueueOld
        expr: max by (instance, queue) (ashlar_namenode_queue_oldest_seconds) > 5 or max by (instance, queue) (ashlar_datanode_queue_oldest_seconds) > 30
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "Messages wait {{ $value }} s in the queue {{ $labels.queue }} of {{ $labels.instance }}."
          runbook: Whatever serves the queue is overloaded or stuck; a disk, mostly.
          runbook_url: runbook.md#old-queue
      - alert: AshlarDatanodeDead
        expr: max(ashlar_namenode_datanodes{state="dead"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} datanodes are dead."
          runbook: Start them, or have them leave with `ashlar admin decommission`.
          runbook_url: runbook.md#lost-datanode
      - alert: AshlarDatanodeUnheard
        expr: ashlar_datanode_leader_silence_seconds > 60
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "Datanode {{ $labels.instance }} has heard no leader for {{ $value }} s."
          runbook: It runs, and cannot reach the leader; or there is none.
          runbook_url: runbook.md#lost-datanode
      - alert: AshlarVolumeFailed
        expr: max by (instance, volume) (ashlar_datanode_volume_failed) == 1
        labels: { severity: ticket }
        annotations:
          summary: "Volume {{ $labels.volume }} of {{ $labels.instance }} is out of service."
          runbook: The log of the datanode says why. Its replicas are made anew elsewhere; replace the disk.
          runbook_url: runbook.md#dead-disk
      - alert: AshlarVolumeFilling
        expr: ashlar_datanode_volume_free_bytes / (ashlar_datanode_volume_capacity_bytes > 0) < 0.10
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Volume {{ $labels.volume }} of {{ $labels.instance }} has less than a tenth left."
          runbook: Add a datanode or a disk, or remove data. Below 5% the cluster counts as degraded.
          runbook_url: runbook.md#full-volume
      - alert: AshlarDatanodeOverloaded
        expr: rate(ashlar_datanode_writes_total{result="Busy"}[2m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing new writes."
          runbook: Add datanodes, or raise its max_connections and its hard limit of descriptors.
          runbook_url: runbook.md#overload
      - alert: AshlarJournalStuck
        expr: min(ashlar_namenode_write_journals_recovering) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: Files cannot be read, because the recovery of their write journals does not end.
          runbook: "`ashlar admin doctor` names the files and the missing datanodes. Bring one of these back."
          runbook_url: runbook.md#stuck-journal
      - alert: AshlarSnapshotSpace
        expr: max(ashlar_namenode_tree_snapshot_bytes) > sum(ashlar_datanode_volume_free_bytes)
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: Snapshots hold more space than is free on the datanodes.
          runbook: "`ashlar fs snapshot ls DIR` shows what each snapshot would free. Delete old ones, or add disks."
          runbook_url: runbook.md#snapshot-space
      # The next two rules take the minimum, so that one namenode with a stale state does not trigger them.
      - alert: AshlarSnapshotLate
        expr: min by (directory) (ashlar_namenode_tree_snapshot_delay_seconds) > 120
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A scheduled snapshot of {{ $labels.directory }} has been due for {{ $value }} s."
          runbook: Check the snapshot limit of the directory, and that the task `snapshots` is not paused.
          runbook_url: runbook.md#late-snapshot
      - alert: AshlarMassFailure
        expr: max(ashlar_namenode_mass_failure_datanodes) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} datanodes are silent at once, and repair copies only last replicas."
          runbook: "Restore their power or network. If they will not return, run `ashlar admin job resume repair`."
          runbook_url: runbook.md#mass-failure
      - alert: AshlarLocksStuck
        expr: max(ashlar_namenode_files_with_stuck_locks) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} files cannot be locked, because clients do not return their lock delegations."
          runbook: "`ashlar admin doctor` names the clients. Restart them, or end their sessions."
          runbook_url: runbook.md#stuck-locks
      - alert: AshlarWritesKept
        expr: max(ashlar_namenode_clients_with_kept_writes) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} mounts or NBD disks have the only copy of written data."
          runbook: "`ashlar admin doctor` names them and the cause. Do not stop them."
          runbook_url: runbook.md#kept-writes
      - alert: AshlarWritesLost
        expr: max(ashlar_namenode_clients_with_lost_writes) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} mounts or NBD disks have lost writes that were not synced."
          runbook: "`ashlar admin doctor` names the files. Inform their users, then run `ashlar admin acknowledge`."
          runbook_url: runbook.md#lost-writes
      - alert: AshlarNotificationsLate
        expr: min by (bucket, target) (ashlar_namenode_subscription_lag_seconds) > 600 or min by (bucket, target) (ashlar_namenode_subscription_retention_percent) >= 50
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The notifications from {{ $labels.bucket }} to {{ $labels.target }} are behind."
          runbook: "`ashlar admin doctor` has the last error and the remedy."
          runbook_url: runbook.md#late-notifications
      - alert: AshlarNotificationsLost
        expr: max(ashlar_namenode_subscriptions_with_losses) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} subscriptions have lost notifications."
          runbook: "`ashlar admin doctor` names the buckets. Run `ashlar admin target replay` for each, and then `ashlar admin acknowledge`."
          runbook_url: runbook.md#lost-notifications
      - alert: AshlarNotificationsRefused
        expr: min by (bucket, target) (ashlar_namenode_subscription_refused_records) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.target }} has refused {{ $value }} notifications of {{ $labels.bucket }}."
          runbook: "Repair the consumer, then run `ashlar admin target resend`."
          runbook_url: runbook.md#refused-notifications
      - alert: AshlarMirrorLate
        expr: min by (directory) (ashlar_namenode_mirror_lag_seconds) > 2 * max by (directory) (ashlar_namenode_mirror_interval_seconds) + 600
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The mirror into {{ $labels.directory }} is {{ $value }} s behind its source."
          runbook: Check that `ashlar mirror` is running, and read its output.
          runbook_url: runbook.md#late-mirror
      - alert: AshlarScrubLate
        expr: max by (instance, volume) (ashlar_datanode_volume_oldest_unverified_seconds) > 21 * 86400
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "Bytes on {{ $labels.volume }} of {{ $labels.instance }} were not checked for three weeks."
          runbook: The disk is never idle. Lower the load, or raise scrub_interval knowingly.
          runbook_url: runbook.md#late-scrub
      - alert: AshlarKeyUnavailable
        expr: max by (instance) (ashlar_namenode_unavailable_keys) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value }} encryption keys, and refuses their content."
          runbook: "`ashlar admin doctor` names the master key, and shows whether it is missing, refused or unreachable."
          runbook_url: runbook.md#unavailable-key
      - alert: AshlarMasterKeyFailing
        expr: max by (instance) (ashlar_namenode_master_key_failing) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot use its master key, and would lack its encryption keys after a restart."
          runbook: "`ashlar admin doctor` has the error. Restart no namenode until it is repaired."
          runbook_url: runbook.md#key-service
      - alert: AshlarProviderFailing
        expr: max by (provider) (ashlar_namenode_provider_failing) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "A namenode cannot load the keys of the identity provider {{ $labels.provider }}."
          runbook: "`ashlar admin doctor` and the log of the namenode have the error. Key files and current logins keep working."
          runbook_url: runbook.md#identity-provider
      - alert: AshlarProviderClock
        expr: max by (provider) (abs(ashlar_namenode_provider_clock_offset_seconds)) > 30
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "The clock of the identity provider {{ $labels.provider }} differs from that of a namenode."
          runbook: Synchronize both with NTP.
          runbook_url: runbook.md#clock-skew
      - alert: AshlarDirectoryFailing
        expr: max(ashlar_namenode_directory_failing) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: Users and groups do not follow the directory.
          runbook: "`ashlar admin doctor` has the reason. Known users keep their access."
          runbook_url: runbook.md#directory
      - alert: AshlarAccountConflict
        expr: max(ashlar_namenode_directory_conflicts) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} entries of the directory conflict with accounts of the cluster."
          runbook: "`ashlar admin doctor` names them."
          runbook_url: runbook.md#account-conflict
      - alert: AshlarAuditLost
        expr: sum(increase(ashlar_namenode_audit_lost_lines_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: Lines of the audit log are lost.
          runbook: The disk of audit_log is full or too slow; the log of the namenode says which.
          runbook_url: runbook.md#lost-audit-lines
      - alert: AshlarQuotaNearlyFull
        expr: max by (directory) (ashlar_namenode_usage_directory_quota_ratio) > 0.9
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: The directory {{ $labels.directory }} has used more than 90 % of its quota.
          runbook: "`ashlar admin usage` shows its owner. Remove files, or raise the quota."
          runbook_url: runbook.md#nearly-full-quota
      - alert: AshlarBucketQuotaNearlyFull
        expr: max by (bucket) (ashlar_namenode_usage_bucket_quota_ratio) > 0.9
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: The bucket {{ $labels.bucket }} has used more than 90 % of its quota.
          runbook: "`ashlar admin usage` shows its owner. Remove objects or old versions, or raise the quota."
          runbook_url: runbook.md#nearly-full-quota
      - alert: AshlarGatewayErrors
        expr: (sum(rate(ashlar_s3_requests_total{status=~"5.."}[5m])) - (sum(rate(ashlar_s3_throttled_requests_total[5m])) or vector(0))) / (sum(rate(ashlar_s3_requests_total[5m])) > 0) > 0.01
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: More than one request in a hundred fails at the S3 gateways.
          runbook: Look at the health of the cluster first, then at the access log.
          runbook_url: runbook.md#gateway-errors
      - alert: AshlarGatewayDown
        expr: up{job="ashlar-s3"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "S3 gateway {{ $labels.instance }} does not answer."
          runbook: Start it. Other gateways serve the same buckets.
          runbook_url: runbook.md#gateway-down
      - alert: AshlarHdfsGatewayDown
        expr: up{job="ashlar-hdfs"} == 0 or ashlar_hdfs_unavailable_peers > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "HDFS gateway {{ $labels.instance }} does not answer, or cannot use a peer."
          runbook: "`ashlar admin doctor` names the peer. Clients continue at the other gateways."
          runbook_url: runbook.md#gateway-down
      - alert: AshlarCertificateExpiring
        expr: (ashlar_http_certificate_expiry_timestamp_seconds > 0) - time() < 86400 or (ashlar_s3_certificate_expiry_timestamp_seconds > 0) - time() < 86400 or (ashlar_hdfs_certificate_expiry_timestamp_seconds > 0) - time() < 86400
        labels: { severity: page }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within a day."
          runbook: Replace the files of the certificate and its key. The server needs no restart.
          runbook_url: runbook.md#certificate
      - alert: AshlarCertificateUnusable
        expr: ashlar_http_certificate_problem == 1 or ashlar_s3_certificate_problem == 1 or ashlar_hdfs_certificate_problem == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot use the new files of its certificate, and presents the previous one."
          runbook: "`ashlar admin doctor` names the file and the reason."
          runbook_url: runbook.md#certificate
