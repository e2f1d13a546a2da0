# Alert rules for Prometheus. They take all nodes of one cluster to be scraped as the job `phantomdb`: see docs/monitoring.md.
groups:
  - name: phantomdb
    rules:
      - alert: PhantomDBNodeUnreachable
        expr: up{job="phantomdb"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer. See `phantomdb cluster status`."
      - alert: PhantomDBNoManager
        # When no node answers, there is nothing to sum.
        expr: (sum(phantomdb_manager_in_charge) or vector(0)) != 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Not exactly one node manages the cluster: most nodes may be down or cut off from each other."
      - alert: PhantomDBNodeDead
        expr: sum(phantomdb_membership_nodes{state=~"suspect|dead"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Nodes that are suspect or dead: {{ $value }}. Start them again, or see `phantomdb node replace`."
      - alert: PhantomDBNodeUnfit
        expr: phantomdb_unfit == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has a slow disk or a clock that is off. See `health` in phantom.nodes."
      - alert: PhantomDBDiskAlmostFull
        expr: phantomdb_node_disk_ratio > 0.85
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
      - alert: PhantomDBMemoryAlmostFull
        expr: phantomdb_node_memory_ratio > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its machine's memory. Lower --memory-limit."
      - alert: PhantomDBDamage
        # What a node finds as it starts is in its first sample, and so is no increase.
        expr: increase(phantomdb_damaged_replicas_total[1h]) > 0 or (phantomdb_damaged_replicas_total > 0 and process_uptime_seconds < 3600)
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has found damaged data. Look at its disk."
      - alert: PhantomDBSlowSyncs
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(phantomdb_log_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Syncs at {{ $labels.instance }} take {{ $value | humanizeDuration }}, and so do its commits."
      - alert: PhantomDBSlowStatements
        expr: histogram_quantile(0.99, sum by (kind, le) (rate(phantomdb_sql_statement_seconds_bucket{kind=~"select|insert|update|delete|commit"}[5m]))) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "One {{ $labels.kind }} in a hundred takes over a second. See phantom.slow_statements and phantom.insights."
      - alert: PhantomDBInternalErrors
        expr: sum by (sqlstate) (increase(phantomdb_sql_errors_total{sqlstate=~"XX...|53100"}[10m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Statements fail with {{ $labels.sqlstate }}: a bug, damage or a full disk. The log has them."
      - alert: PhantomDBManyRetries
        expr: sum(rate(phantomdb_sql_errors_total{sqlstate=~"40001|40P01"}[5m])) > 0.05 * sum(rate(phantomdb_sql_statements_total[5m]))
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "More than one statement in twenty fails because transactions conflict. Look for a hot key in phantom.insights."
      - alert: PhantomDBStatementsRefused
        expr: sum by (instance) (rate(phantomdb_admission_refused_total[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is overloaded and refuses statements. See phantom.admission."
      - alert: PhantomDBConnectionsRefused
        expr: increase(phantomdb_sql_connections_refused_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has as many sessions as --max-connections allows."
      - alert: PhantomDBMessagesLost
        expr: sum by (instance, peer) (rate(phantomdb_rpc_lost_messages_total[5m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not reach node {{ $labels.peer }}."
      - alert: PhantomDBSagasStuck
        expr: sum(increase(phantomdb_sagas_ended_total{state="stuck"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Sagas could not be undone. See `phantomdb saga --help`."
      # Every node tells the same of backups. Those that are made by hand have no `schedule`, those of the cluster no `database`.
      - alert: PhantomDBBackupFailed
        # Until one succeeds; for a day if no schedule will try again.
        expr: max by (schedule, database) (phantomdb_backup_failure_timestamp_seconds{schedule!=""} > 0 or phantomdb_backup_failure_timestamp_seconds > time() - 86400)
        labels: { severity: warning }
        annotations:
          summary: "The last backup {{ with $labels.schedule }}of schedule {{ . }}{{ else }}by hand{{ end }} has failed. See `error` in phantom.backups."
      - alert: PhantomDBBackupOverdue
        # By the schedule's own times, with room for a backup that takes twice as long as the last.
        expr: min by (schedule, database) (time() - phantomdb_backup_due_timestamp_seconds - 2 * phantomdb_backup_last_success_duration_seconds) > 3600
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Schedule {{ $labels.schedule }} is more than an hour late with a good backup. See phantom.backups."
      - alert: PhantomDBBackupOld
        # Set it to what you can afford to lose. Without `> 0` it also fires where no backup was ever made.
        expr: time() - (max(phantomdb_backup_last_success_timestamp_seconds) > 0) > 8 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The newest good backup is {{ $value | humanizeDuration }} old."
      - alert: PhantomDBSubscriptionStopped
        expr: max by (database, name) (phantomdb_subscription_enabled == 0 or phantomdb_subscription_retrying == 1 or delta(phantomdb_subscription_errors[5m]) > 0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Subscription {{ $labels.name }} is disabled or keeps failing, and its publisher's log grows. See phantom.subscriptions."
      - alert: PhantomDBSlotBehind
        # A quarter of the default --gc-ttl.
        expr: time() - max by (database, name) (phantomdb_replication_slot_confirmed_timestamp_seconds) > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The client of slot {{ $labels.name }} is {{ $value | humanizeDuration }} behind. Beyond --gc-ttl its changes are lost."
      - alert: PhantomDBPreparedTransactionOld
        expr: time() - (max(phantomdb_oldest_prepared_transaction_timestamp_seconds) > 0) > 900
        labels: { severity: warning }
        annotations:
          summary: "A prepared transaction has kept its locks for {{ $value | humanizeDuration }}. See pg_prepared_xacts."
      - alert: PhantomDBPanics
        expr: increase(phantomdb_panics_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A bug has ended a session or a task of {{ $labels.instance }}. Look for `panicked` in its log."
      - alert: PhantomDBIdsRunningOut
        expr: max by (kind) (phantomdb_ids_used_ratio) >= 0.5
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.kind }} ids are used. See phantom.insights."
      - alert: PhantomDBCertificateExpiresSoon
        # In its last 30 days, but not before the last quarter of its life.
        expr: phantomdb_certificate_expiry_timestamp_seconds - time() < clamp_max((phantomdb_certificate_expiry_timestamp_seconds - phantomdb_certificate_start_timestamp_seconds) / 4, 30 * 86400)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.subject }} in {{ $labels.file }} of {{ $labels.instance }} has {{ $value | humanizeDuration }} left. Replace the file."
      - alert: PhantomDBCertificateExpiresNow
        expr: phantomdb_certificate_expiry_timestamp_seconds - time() < clamp_max((phantomdb_certificate_expiry_timestamp_seconds - phantomdb_certificate_start_timestamp_seconds) / 10, 3 * 86400)
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.subject }} in {{ $labels.file }} of {{ $labels.instance }} has {{ $value | humanizeDuration }} left. New connections fail after that."
