# Alert rules for Prometheus, which scrapes every node in a job named omsnode.
groups:
  - name: omsnode
    rules:
      - alert: OmsnodeDown
        expr: up{job="omsnode"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
      - alert: OmsnodeNoLeader
        expr: omsnode_raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader."
      - alert: OmsnodeProjectFailed
        expr: max by (project) (omsnode_project_state{state="FAILED"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.project }} has failed; `omsnode project show` says why."
      - alert: OmsnodeWritesStopped
        expr: max by (project) (omsnode_project_writes_stopped_seconds) > 60
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "A switchover of {{ $labels.project }} has had writes stopped for {{ $value | humanizeDuration }}."
      - alert: OmsnodeProjectNeedsYou
        expr: max by (project) (omsnode_project_health{state="needs_you"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }} waits for a person; `omsnode project show` lists the actions."
      - alert: OmsnodeProjectRetrying
        expr: max by (project) (omsnode_project_health{state="retrying"}) == 1 unless on (project) (omsnode_component_retrying == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }} makes no progress; `omsnode project show` says why."
      - alert: OmsnodeLag
        expr: max by (project) (omsnode_component_lag_seconds{component="incr-sync"}) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }} is {{ $value | humanizeDuration }} behind; `omsnode project diagnose` says why."
      - alert: OmsnodeComponentRetrying
        expr: max by (project, component) (omsnode_component_retrying) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}.{{ $labels.component }} keeps retrying."
      - alert: OmsnodeVerificationDifferences
        expr: max by (project) (omsnode_verification_differences) > 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "Verification of {{ $labels.project }} found differences."
      - alert: OmsnodeOldDatabaseWritten
        expr: max by (project) (omsnode_old_database_written_tables) > 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "The old database of {{ $labels.project }} was written after the switchover."
      - alert: OmsnodeOldDatabaseUnwatched
        expr: max by (project) (omsnode_old_database_unwatched) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Writes at the old database of {{ $labels.project }} may go unseen."
      - alert: OmsnodeSourceLogExpiring
        expr: omsnode_source_retention_used_ratio >= 0.5 unless on (project) omsnode_source_retained_limit_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.project }} has not read {{ $value | humanizePercentage }} of the log that its source keeps."
      - alert: OmsnodeSlotNearLimit
        expr: omsnode_source_retained_bytes / omsnode_source_retained_limit_bytes > 0.5
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The replication slot of {{ $labels.project }} holds more than half of what the source allows."
      - alert: OmsnodeFailovers
        expr: max by (project, component) (increase(omsnode_component_failovers_total[30m])) > 2
        for: 0s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}.{{ $labels.component }} fails over again and again."
      - alert: OmsnodeDiskNearlyFull
        expr: omsnode_host_disk_free_bytes / omsnode_host_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The data directory of {{ $labels.instance }} has less than 10 % of its disk left."
