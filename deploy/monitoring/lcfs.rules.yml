# Alerts for lcfs. "critical": act now, because programs wait or files are in danger. "warning": act within a day.
# 'lcfs status', on any machine of the cluster, says more about each alert.

groups:
  - name: lcfs
    rules:
      - alert: LcfsNoLeader
        expr: absent(lcfs_cluster_health)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No master of lcfs leads
          description: >-
            Nothing can be opened or changed, unless it is only Prometheus that reaches no master. More than half of the masters have to
            run and reach one another: 'lcfs status' on a master names the dead ones and the closed ports.

      - alert: LcfsUnavailable
        expr: max(lcfs_cluster_health) == 3
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: lcfs is UNAVAILABLE
          description: Some files cannot be read, or nothing can be written. Bring back the servers and disks that 'lcfs status' names.

      - alert: LcfsAtRisk
        expr: max(lcfs_cluster_health) == 2
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: lcfs is AT RISK
          description: >-
            One more loss could stop the cluster or lose data. Bring back or add the servers that 'lcfs status' names. While chunks are
            being copied it is enough to wait.

      - alert: LcfsMasterPortClosed
        expr: max by (server, host, port) (lcfs_cluster_master_unreachable) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The other masters cannot connect to port {{ $labels.port }} of {{ $labels.server }} on {{ $labels.host }}"
          description: The master runs. Open that TCP port in the firewall of its machine, and check its address in 'lcfs status'.

      - alert: LcfsServerDown
        # the second half is for masters of a release without lcfs_cluster_server_info
        expr: >-
          (max by (server, role, host) (lcfs_cluster_server_up * on (instance, server) group_left (host) lcfs_cluster_server_info)
          or on (server) max by (server, role) (lcfs_cluster_server_up)) == 0
          unless on (server) lcfs_cluster_master_unreachable
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server }}{{ with $labels.host }} on {{ . }}{{ end }} does not answer"
          description: >-
            Its copies are made anew elsewhere. Start it again, or take it out for good as 'lcfs status' advises.

      - alert: LcfsPortClosed
        expr: sum by (server, port) (max by (server, port, kind) (lcfs_cluster_server_unreached_by)) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} servers or mounts cannot connect to port {{ $labels.port }} of {{ $labels.server }}"
          description: >-
            The chunkserver runs, but programs may wait for it. 'lcfs status' names the machines. Open the port in the firewalls between
            them.

      - alert: LcfsServerRunsTwice
        expr: max by (server, role) (lcfs_cluster_server_duplicate) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server }} runs twice"
          description: Its directory was copied to another machine. 'lcfs status' names both machines. Stop the copy.

      - alert: LcfsDiskFailed
        expr: max by (server) (lcfs_cluster_server_failed_disks) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} disks of {{ $labels.server }} get nothing new"
          description: >-
            'lcfs status' names the disk and the reason. If it has failed, stop {{ $labels.server }}, replace or repair the disk, and
            start it again.

      - alert: LcfsDamage
        expr: max(lcfs_cluster_damaged_chunks) > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} chunks are damaged on all copies"
          description: >-
            'lcfs verify MOUNTPOINT' names the files. Bring them back with 'lcfs restore-files' or from a backup. If it names none, at most
            snapshots need these bytes.

      - alert: LcfsCopiesStandStill
        expr: >-
          max(lcfs_cluster_under_replicated_chunks) > 0
          and sum(rate(lcfs_cluster_recopied_bytes_total[15m])) == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} chunks have too few copies or shards, and none are being made"
          description: >-
            'lcfs status' says what they wait for: mostly a disk with room, or another chunkserver, as each copy needs one of its own.

      - alert: LcfsCodingHeldUp
        expr: max(lcfs_cluster_coding_held_up) > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: Erasure coding is on, but lcfs codes no chunks
          description: The data is safe, but new data keeps all its copies. 'lcfs status' has the reason and the remedy.

      - alert: LcfsNearlyFull
        expr: max((sum without (server, zone) (lcfs_cluster_server_used_bytes) - lcfs_cluster_recent_snapshot_bytes or sum without (server, zone) (lcfs_cluster_server_used_bytes)) / sum without (server, zone) (lcfs_cluster_server_capacity_bytes)) > 0.85
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disks of lcfs are {{ $value | humanizePercentage }} full"
          description: >-
            Add disks or chunkservers, or delete files and snapshots that you have made. Before disks are full, the oldest snapshots go that
            were taken by themselves.

      - alert: LcfsMasterBehind
        expr: max by (server) (lcfs_cluster_master_behind_seconds) > 10 and on (server) lcfs_cluster_server_up == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server }} falls behind the leader"
          description: A take-over there would lose the latest changes. Its line or its disk is too slow.

      - alert: LcfsZoneFull
        expr: max by (zone) (lcfs_cluster_zone_full) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The zone {{ $labels.zone }} is full"
          description: New chunks may lie in only one zone. Add a disk or a chunkserver there, or delete files.

      - alert: LcfsChunksInOneZone
        expr: max by (zone) (lcfs_cluster_zone_only_bytes) > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize1024 }}B lie only in the zone {{ $labels.zone }}"
          description: The loss of that zone would destroy files. 'lcfs status' says whether the other zones are away or full.

      # the share of each quota that a project uses
      - record: lcfs:project_fill:ratio
        expr: max by (project, label) (lcfs_cluster_project_used_bytes / lcfs_cluster_project_limit_bytes)
        labels: { quota: bytes }
      - record: lcfs:project_fill:ratio
        expr: max by (project, label) (lcfs_cluster_project_used_files / lcfs_cluster_project_limit_files)
        labels: { quota: files }
      - record: lcfs:project_fill:ratio
        expr: max by (project, label) (lcfs_cluster_project_metadata_used_bytes / lcfs_cluster_project_metadata_limit_bytes)
        labels: { quota: metadata }

      - alert: LcfsProjectFilling
        expr: lcfs:project_fill:ratio >= 0.8 < 0.95
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: >-
            Project {{ $labels.project }}{{ with $labels.label }} ({{ . }}){{ end }} uses {{ $value | humanizePercentage }} of its quota
            of {{ $labels.quota }}
          description: Delete files there, or raise the quota with 'lcfs project set'. 'lcfs project list' shows the directory.

      - alert: LcfsProjectNearlyFull
        expr: lcfs:project_fill:ratio >= 0.95
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            Project {{ $labels.project }}{{ with $labels.label }} ({{ . }}){{ end }} uses {{ $value | humanizePercentage }} of its quota
            of {{ $labels.quota }}
          description: >-
            At 100% programs there get "Disk quota exceeded". Delete files there, or raise the quota with 'lcfs project set'. 'lcfs project
            list' shows the directory.

      - record: lcfs:volume_fill:ratio
        expr: max by (volume) (lcfs_cluster_volume_used_bytes / lcfs_cluster_volume_limit_bytes)
        labels: { quota: bytes }
      - record: lcfs:volume_fill:ratio
        expr: max by (volume) (lcfs_cluster_volume_used_files / lcfs_cluster_volume_limit_files)
        labels: { quota: files }
      - record: lcfs:volume_fill:ratio
        expr: max by (volume) (lcfs_cluster_volume_metadata_used_bytes / lcfs_cluster_volume_metadata_limit_bytes)
        labels: { quota: metadata }

      - alert: LcfsVolumeFilling
        expr: lcfs:volume_fill:ratio >= 0.8 < 0.95
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Volume {{ $labels.volume }} uses {{ $value | humanizePercentage }} of its quota of {{ $labels.quota }}
          description: Have its members delete files, or raise the quota with 'lcfs volume set {{ $labels.volume }}'.

      - alert: LcfsVolumeNearlyFull
        expr: lcfs:volume_fill:ratio >= 0.95
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Volume {{ $labels.volume }} uses {{ $value | humanizePercentage }} of its quota of {{ $labels.quota }}
          description: Have its members delete files, or raise the quota with 'lcfs volume set {{ $labels.volume }}'.

      - alert: LcfsMasterDiskFull
        expr: max by (server) (lcfs_cluster_master_disk_free_bytes) < 1e9
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.server }} has {{ $value | humanize1024 }}B left"
          description: Make room on it. Without any, names cannot be changed.

      - alert: LcfsSnapshotsGo
        expr: max(lcfs_cluster_yielded_snapshots) > 0
        labels: { severity: critical }
        annotations:
          summary: lcfs deletes snapshots, as its disks are full
          description: >-
            {{ $value }} have gone before their time within a day. Once none is left, programs get "No space left on device". Delete files,
            or add a disk or a chunkserver.

      - alert: LcfsInputOutputErrors
        expr: sum(increase(lcfs_cluster_io_errors_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: Programs get input/output errors from lcfs
          description: >-
            lcfs_cluster_mount_io_errors_total says in which mounts. Their logs say which operation and why; 'lcfs status' on that machine
            names what a mount had to undo.

      - alert: LcfsChangesWait
        expr: max(lcfs_master_oldest_unsettled_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A mount has waited for the masters for {{ $value | humanizeDuration }}
          description: >-
            'lcfs status' shows which one. Look whether that machine reaches all chunkservers, and whether their disks are slow.

      - alert: LcfsMountCutOff
        # only for mounts that Prometheus scrapes directly
        expr: lcfs_mount_connected == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A mount at {{ $labels.instance }} does not reach the masters"
          description: >-
            Programs wait there. If LcfsNoLeader is not firing, too, look at the network between that machine and the masters.

      - alert: LcfsBackupOld
        # only once there has been a backup; Prometheus remembers the last backup when a master restarts
        expr: time() - max(max_over_time(lcfs_master_last_backup_timestamp_seconds[14d])) > 3 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The last backup of the masters is {{ $value | humanizeDuration }} old"
          description: >-
            Without their data all files are lost. Run 'lcfs backup FILE' on a master, and look why it is no longer done each day.

      - alert: LcfsOffsiteOverdue
        expr: max by (destination) (lcfs_cluster_offsite_overdue) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The offsite copy in {{ $labels.destination }} is overdue"
          description: >-
            Two periods have passed without a complete copy. 'lcfs status' shows the last error, and 'lcfs offsite run' tries now.

      - alert: LcfsOffsiteFailing
        # the timer tries again within this time
        expr: max by (destination) (lcfs_cluster_offsite_failed) == 1
        for: 8h
        labels: { severity: warning }
        annotations:
          summary: "Offsite runs to {{ $labels.destination }} fail"
          description: "'lcfs status' shows the last error and its remedy."

      - alert: LcfsOffsiteDamaged
        expr: max by (destination) (lcfs_cluster_offsite_losses) == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.destination }} has lost files of offsite copies"
          description: "'lcfs status' says what is lost, and 'lcfs offsite check' shows which copies are whole."

      - alert: LcfsCertificateEnds
        # Certificates last ten years and are renewed each year. Remove this alert if 'lcfs master --certificate-life' is below 60 days.
        expr: min by (name, role) (lcfs_cluster_certificate_end_timestamp_seconds) - time() < 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.name }} ends in {{ $value | humanizeDuration }}"
          description: >-
            Something has kept it from being renewed, mostly an lcfs that is older than the masters' or a clock that is wrong. Install the
            present version there and start it again.

      - alert: LcfsNotScraped
        expr: up{job=~"lcfs-.*"} == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot reach {{ $labels.instance }}"
          description: >-
            Either it does not run, which LcfsServerDown says as well, or its --http is not an address that Prometheus can reach.
