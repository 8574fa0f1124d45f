# Alerts for kineshim and raftwitness; see docs/reference/metrics.md. They expect jobs named kineshim and
# raftwitness. If one Prometheus monitors several clusters, give each its own label "cluster".
groups:
  - name: kineshim-service
    rules:
      - alert: KineshimNobodyServes
        expr: max by (cluster) (kineshim_gate_open) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No node is serving as the primary; Kubernetes cannot read or write.
          action: Run shimctl status on either data node. It says why, and what to do.
      - alert: KineshimTwoPrimaries
        expr: sum by (cluster) (kineshim_gate_open) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: More than one node is serving as the primary.
          action: After a forced promotion or shimctl serve --alone, the node that was given up is still running. Shut it down. Otherwise save the logs of all three nodes and report it.
      - alert: KineshimEndpointNotReady
        expr: kineshim_endpoint_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The etcd endpoint at {{ $labels.instance }} cannot serve requests.
          action: Run shimctl status there. If the other node is serving, the network between the two is down, or this one is starting.
      - alert: KineshimDown
        expr: up{job="kineshim"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: kineshim at {{ $labels.instance }} is not responding.
          action: Check systemctl status kineshim and its log on that machine. The other node is solo meanwhile; do not restart it.
      - alert: KineshimHangs
        expr: kineshim_decided_seconds > 5
        for: 0s # systemd restarts it within 30 s
        labels: {severity: critical}
        annotations:
          summary: kineshim at {{ $labels.instance }} is running, but its failover loop is stalled.
          action: Check whether the machine is out of CPU or memory. If it is not, save the log and restart kineshim there.
      - alert: KineshimStartsOften
        expr: changes(process_start_time_seconds{job=~"kineshim|raftwitness"}[1h]) > 3
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} at {{ $labels.instance }} has restarted more than three times within an hour."
          action: Check its log (journalctl -u {{ $labels.job }}) for why it exits. If the log says "watchdog", check whether the machine is out of CPU or memory.
      - alert: KineshimNotArmed
        expr: max by (cluster) (kineshim_armed) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Automatic failover has not been armed for 10 minutes.
          action: Run shimctl status. It says what is missing and what to do. Do not restart the primary meanwhile.
      - alert: KineshimLostWrites
        expr: kineshim_lost_writes == 1
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has saved writes that the cluster lacks. They may never have been acknowledged."
          action: Run shimctl lost-writes list on that server, and then recover or discard them.
      - alert: KineshimBackupProblem
        expr: max by (cluster) (kineshim_backup_problems) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The backup needs attention.
          action: Run shimctl status on either server. Its warnings name each problem and the remedy.
      - alert: KineshimBackupBehind
        # Twice the longest backup.interval.
        expr: max by (cluster) (kineshim_backup_unstored_seconds) > 2 * 3600
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The backup lacks changes that are more than two hours old.
          action: Run shimctl status on either server to see the error. Check the destination, its free space and the credentials.
      - alert: KineshimBackupNotVerified
        expr: time() - max by (cluster) (kineshim_backup_verified_timestamp_seconds) > 50 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The backup has not passed verification for two nights.
          action: Run shimctl backup verify on either server to see why.
      - alert: KineshimDatastoreUnavailable
        expr: kineshim_condition{impact="unavailable"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Clients of {{ $labels.instance }} cannot use the datastore ({{ $labels.code }})."
          action: Run shimctl status there. It says why, and what to do.
      - alert: KineshimApplicationsDown
        expr: kineshim_condition{impact="applications_down"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Applications are down because of a server ({{ $labels.code }})."
          action: Run shimctl status on either server. It names the applications, and what to do.
      - alert: KineshimFailoverBlocked
        expr: kineshim_condition{impact="not_armed"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The check {{ $labels.code }} fails, so the loss of the primary would be an outage."
          action: Run shimctl status on either server, and do not restart the primary.
      - alert: KineshimRenewalDue
        expr: kineshim_condition{code="renewal_due"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate on {{ $labels.subject }} expires soon, and is not renewed automatically."
          action: Run shimctl status on either server. It names the certificate, and the command that renews it.
      - alert: KineshimVolumeRecovered
        expr: kineshim_condition{code="volume_recovered"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} has recovered a volume from its backup, without its latest changes."
          action: Run shimctl status on either server. It names the lost period, and where those files are.
      - alert: KineshimVolumeRecoveryLapsed
        expr: kineshim_condition{code="volume_recovery_lapsed"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "For an hour, {{ $labels.subject }} has been unable to recover an application automatically."
          action: Run shimctl status on either server. It names the application, and the obstacle.
      - alert: KineshimNotice
        expr: kineshim_condition{impact="notice", code!="renewal_due", code!="volume_recovered", code!="volume_recovery_lapsed"} == 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "The check {{ $labels.code }} has a notice, which leaves the cluster healthy."
          action: Run shimctl status on either server, and look up the code in docs/recover/troubleshooting.md.
      - alert: KineshimNeedsAttention
        expr: kineshim_condition{impact="attention"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The check {{ $labels.code }} has been failing for an hour."
          action: Run shimctl status on either server, and look up the code in docs/recover/troubleshooting.md.
      - alert: KineshimAlarmDeliveryFailing
        expr: kineshim_alarm_delivery_failing == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot deliver alarms on the channel {{ $labels.channel }}."
          action: Run shimctl notify test on that machine to see the error. Check the token, the URL and the network.
      - alert: KineshimPaused
        expr: max by (cluster) (kineshim_paused) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: Automatic failover has been paused for four hours.
          action: Run shimctl resume if the maintenance is over.
      - alert: KineshimFailedOver
        expr: sum by (cluster, cause) (increase(kineshim_failovers_total{cause!="switchover"}[10m])) > 0
        for: 0s
        labels: {severity: warning}
        annotations:
          summary: "A primary was replaced or restarted: {{ $labels.cause }}."
          action: Run shimctl history, and look for the cause in the log of either node.
      - alert: KineshimFailsOverOften
        expr: max by (cluster) (changes(kineshim_epoch[1h])) > 3
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: The primary has changed, or restarted, more than three times within an hour.
          action: Look for an overloaded machine or network. shimctl pause suspends automatic failover until the cause is found.
      - alert: KineshimVoid
        expr: kineshim_raft_void == 1
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is out of the cluster: it was wiped, restored, copied, replaced or given up."
          action: Run shimctl status there; re-enroll it with shimctl node replace on the other data node.

  - name: kineshim-requests
    rules:
      - alert: KineshimRequestsWait
        expr: kineshim_waiting_requests > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: Clients of {{ $labels.instance }} have been waiting for a primary for 30 seconds.
          action: Run shimctl status there.
      - alert: KineshimUnknownOutcomes
        expr: increase(kineshim_unknown_outcomes_total[1h]) > 50
        for: 0s
        labels: {severity: warning}
        annotations:
          summary: More than 50 writes at {{ $labels.instance }} had an unknown outcome within an hour.
          action: A few are expected at each failover. If there was none, look at the network between the nodes and the log.
      - alert: KineshimCommitsSlow
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(kineshim_commit_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of commit latency is above 500 ms.
          action: Check the disks of both data nodes and the network between them. Commits wait for both disks.
      - alert: KineshimQueueLong
        expr: kineshim_queued_operations > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: More than 1000 operations are queued at {{ $labels.instance }}.
          action: Check kineshim_commit_seconds first, then look for a client that writes far more than usual.
      - alert: KineshimWatchersLag
        expr: kineshim_watchers_lagging > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Watches at {{ $labels.instance }} have not caught up for 10 minutes.
          action: Find the client that does not read fast enough; it is usually short of CPU time.

  - name: kineshim-replication
    rules:
      - alert: KineshimNotStreaming
        expr: kineshim_replication_streaming == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The standby has not been streaming for 5 minutes, as seen at {{ $labels.instance }}.
          action: Run shimctl status; look at the standby's log and at postgres.log.
      - alert: KineshimReplicationLags
        expr: kineshim_replication_lag_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The standby is more than 30 seconds behind.
          action: Check the standby's disk and the network between the nodes.
      - alert: KineshimWitnessSilent
        expr: kineshim_witness_heard_seconds > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The Raft leader cannot reach the witness.
          action: Check the witness's machine and network. Without it there is no automatic failover.

  - name: kineshim-addresses
    rules:
      - alert: KineshimAddressNowhere
        expr: max by (cluster, address) (kineshim_vip_held) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node has the virtual address {{ $labels.address }}.
          action: Run shimctl status. If a node is serving, it says what is wrong with the address.
      - alert: KineshimAddressTrouble
        expr: kineshim_vip_trouble == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Something is wrong with the virtual address {{ $labels.address }} at {{ $labels.instance }}.
          action: Run shimctl status; docs/set-up/address.md lists what it may say and what to do.
      # Members' certificates are renewed when a third of their lifetime is left.
      - alert: KineshimCertificateEnds
        expr: |
          kineshim_certificate_expiry_timestamp_seconds{certificate!~"clients|applications"} - time() < 14 * 86400
          and kineshim_certificate_expiry_timestamp_seconds - time() < kineshim_certificate_lifetime_seconds / 5
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The certificate {{ $labels.certificate }} at {{ $labels.instance }} expires soon.
          action: Its renewal is overdue, and once it expires, the others refuse it. Look for "certificate" in its log; shimctl status names the member.
      - alert: KineshimServerCertificateEnds
        expr: |
          kineshim_certificate_expiry_timestamp_seconds{certificate=~"clients|applications"} - time() < 14 * 86400
          and kineshim_certificate_expiry_timestamp_seconds - time() < kineshim_certificate_lifetime_seconds / 5
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The certificate presented to {{ $labels.certificate }} at {{ $labels.instance }} expires soon.
          action: You provide it, in the files that the configuration names (client_tls or applications.cert_file). Renew the files; they are reloaded automatically.
      - alert: RaftwitnessCertificateEnds
        expr: |
          raftwitness_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          and raftwitness_certificate_expiry_timestamp_seconds - time() < raftwitness_certificate_lifetime_seconds / 5
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The witness's certificate {{ $labels.certificate }} at {{ $labels.instance }} expires soon.
          action: Its renewal is overdue, and once it expires, the data nodes refuse the witness. It needs a data node that it can reach; otherwise run shimctl witness replace.

  - name: kineshim-postgres
    rules:
      - alert: KineshimPostgresDown
        expr: kineshim_postgres_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: PostgreSQL has not been running at {{ $labels.instance }} for 2 minutes.
          action: Run shimctl status, which shows a clone or rewind in progress; otherwise look at postgres.log.
      - alert: KineshimPostgresDoesNotStart
        expr: kineshim_postgres_start_failures > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: PostgreSQL fails to start at {{ $labels.instance }}.
          action: Check postgres.log in the data directory, and whether the disk is full.
      - alert: KineshimDataDamaged
        expr: kineshim_postgres_data_damaged == 1 or increase(kineshim_postgres_damage_found_total[1d]) > 0 or time() - kineshim_data_repaired_timestamp_seconds < 86400
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: The data at {{ $labels.instance }} is damaged, or was within the last day.
          action: Check the disk (dmesg, smartctl) and replace it if it is failing. shimctl status shows what was found, and what to do if the other server has no intact copy to replace it.
      - alert: KineshimDataNotVerified
        expr: time() - kineshim_data_verified_timestamp_seconds > 2 * 86400
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: The data at {{ $labels.instance }} is overdue for its daily verification.
          action: Run shimctl verify, which shows why the scrub doesn't finish.
      - alert: KineshimDiskFailing
        expr: kineshim_disk_failing == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The disk at {{ $labels.instance }} is not writable.
          action: Check the kernel's log there (dmesg). Replace the disk if it is broken.
      - alert: KineshimDiskLow
        expr: kineshim_disk_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk at {{ $labels.instance }} is nearly full.
          action: Free up space before PostgreSQL runs out and stops. If kineshim_disk_free_bytes shows plenty, the disk is out of inodes (df -i), so remove files.
      - alert: KineshimDiskFills
        expr: kineshim_disk_free_bytes / kineshim_disk_total_bytes < 0.15
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Less than 15% of the disk at {{ $labels.instance }} is free.
          action: Free up space, or find what is growing with kineshim_postgres_database_bytes and kineshim_postgres_wal_bytes.
      - alert: KineshimInodesRunOut
        expr: kineshim_disk_free_inodes / kineshim_disk_inodes < 0.15
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Less than 15% of the inodes of the disk at {{ $labels.instance }} are free.
          action: Remove files. df -i shows what is left, du --inodes where they are. Without inodes no file can be created, however many bytes are free.
      - alert: KineshimPostgresCrowded
        expr: kineshim_postgres_sessions / kineshim_postgres_max_sessions > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More than 90% of PostgreSQL's sessions at {{ $labels.instance }} are in use.
          action: Look for an application that does not close its connections, or raise max_connections in postgres.settings.
      - alert: KineshimOldTransaction
        expr: kineshim_postgres_oldest_transaction_seconds > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A transaction at {{ $labels.instance }} has been open for more than an hour; deleted rows cannot be removed meanwhile.
          action: Find it in pg_stat_activity and terminate the application's session.
      - alert: KineshimNotFrozen
        expr: kineshim_postgres_xid_age > 1e9
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: PostgreSQL at {{ $labels.instance }} has not frozen old rows for a billion transactions; at two billion it stops accepting writes.
          action: Look for an old transaction, and whether autovacuum is off; then run VACUUM in the database with the oldest rows.

  - name: raftwitness
    rules:
      - alert: RaftwitnessDown
        expr: up{job="raftwitness"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The witness at {{ $labels.instance }} is not responding.
          action: Check its machine. Without it there is no automatic failover, and a primary that is restarted alone does not serve.
      - alert: RaftwitnessDoesNotVote
        expr: raftwitness_votes == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The witness at {{ $labels.instance }} does not vote.
          action: Its log says why. If it was wiped or restored, re-enroll it with shimctl witness replace.
      - alert: RaftwitnessDiskLow
        expr: raftwitness_disk_low == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The disk of the witness at {{ $labels.instance }} is nearly full, or read-only.
          action: Free up space (df) or remove files (df -i), or replace a worn-out SD card. A witness that cannot write does not vote.
      - alert: RaftwitnessAlarmDeliveryFailing
        expr: raftwitness_alarm_delivery_failing == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot deliver alarms on the channel {{ $labels.channel }}."
          action: Run raftwitness notify-test on that machine to see the error. Check the token, the URL and the network.
      - alert: RaftwitnessKnowsNoLeader
        expr: raftwitness_raft_has_leader == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The witness at {{ $labels.instance }} has no Raft leader.
          action: Check that the data nodes are running and can reach the witness.
