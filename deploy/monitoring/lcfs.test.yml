# promtool test rules lcfs.test.yml
rule_files: [lcfs.rules.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster, of which every server is restarted once and the lead moves
    interval: 1m
    input_series:
      - { series: 'up{job="lcfs-master",instance="a"}', values: "1x10 0 0 1x107" }
      - { series: 'up{job="lcfs-master",instance="b"}', values: "1x119" }
      - { series: 'lcfs_cluster_health{instance="a"}', values: "0x10 stale" }
      - { series: 'lcfs_cluster_health{instance="b"}', values: "_x11 2 2 2 1 0x103" }
      - { series: 'lcfs_cluster_server_up{instance="b",server="master-1",role="master"}', values: "_x11 0 0 0 1x104" }
      - { series: 'lcfs_cluster_server_up{instance="b",server="chunkserver-1",role="chunkserver"}', values: "_x11 1x20 0 0 0 1x80" }
      - { series: 'lcfs_cluster_under_replicated_chunks{instance="b"}', values: "_x11 0x20 9 9 9 0x80" }
      - { series: 'lcfs_cluster_recopied_bytes_total{instance="b"}', values: "_x11 5x103" }
      - { series: 'lcfs_cluster_io_errors_total{instance="b"}', values: "_x11 0x103" }
      - { series: 'lcfs_cluster_certificate_end_timestamp_seconds{instance="b",name="master-1",role="master"}', values: "_x11 315360000x103" }
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) or vector(0)
        eval_time: 14m
        exp_samples: [{ labels: "{}", value: 0 }]
      - expr: count(count_over_time(ALERTS{alertstate="firing"}[2h])) or vector(0)
        eval_time: 119m
        exp_samples: [{ labels: "{}", value: 0 }]

  - name: one master is dead, and the port of another is closed
    interval: 1m
    input_series:
      - { series: 'lcfs_cluster_server_up{instance="a",server="master-2",role="master"}', values: "0x20" }
      - { series: 'lcfs_cluster_server_up{instance="a",server="master-3",role="master"}', values: "0x20" }
      - { series: 'lcfs_cluster_server_info{instance="a",server="master-2",role="master",host="b",addr="b:9400"}', values: "1x20" }
      - { series: 'lcfs_cluster_server_info{instance="a",server="master-3",role="master",host="c",addr="c:9400"}', values: "1x20" }
      - { series: 'lcfs_cluster_master_unreachable{instance="a",server="master-3",host="c",port="9400"}', values: "1x20" }
    alert_rule_test:
      - alertname: LcfsServerDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, server: master-2, role: master, host: b }
            exp_annotations:
              summary: master-2 on b does not answer
              description: Its copies are made anew elsewhere. Start it again, or take it out for good as 'lcfs status' advises.
      - alertname: LcfsMasterPortClosed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, server: master-3, host: c, port: "9400" }
            exp_annotations:
              summary: The other masters cannot connect to port 9400 of master-3 on c
              description: The master runs. Open that TCP port in the firewall of its machine, and check its address in 'lcfs status'.

  - name: a dead server whose chunks are not copied
    interval: 1m
    input_series:
      - { series: 'lcfs_cluster_health{instance="a"}', values: "1x120" }
      - { series: 'lcfs_cluster_server_up{instance="a",server="chunkserver-2",role="chunkserver"}', values: "0x120" }
      - { series: 'lcfs_cluster_under_replicated_chunks{instance="a"}', values: "7x120" }
      - { series: 'lcfs_cluster_recopied_bytes_total{instance="a"}', values: "5x120" }
    promql_expr_test:
      - expr: sort(count by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="LcfsServerDown"}', value: 1 }
          - { labels: '{alertname="LcfsCopiesStandStill"}', value: 1 }

  - name: a closed port and a copied server; another port is closed for a minute only
    interval: 1m
    input_series:
      - { series: 'lcfs_cluster_server_unreached_by{instance="a",server="chunkserver-3",port="9410",kind="servers"}', values: "0 3x9 0x9" }
      - { series: 'lcfs_cluster_server_unreached_by{instance="a",server="chunkserver-3",port="9410",kind="mounts"}', values: "0 1x9 0x9" }
      - { series: 'lcfs_cluster_server_unreached_by{instance="a",server="chunkserver-2",port="9410",kind="mounts"}', values: "0x4 1 0x14" }
      - { series: 'lcfs_cluster_server_duplicate{instance="a",server="master-2",role="master"}', values: "0 1x9 0x9" }
      - { series: 'lcfs_cluster_server_duplicate{instance="a",server="master-3",role="master"}', values: "0x20" }
    alert_rule_test:
      - alertname: LcfsPortClosed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, server: chunkserver-3, port: "9410" }
            exp_annotations:
              summary: 4 servers or mounts cannot connect to port 9410 of chunkserver-3
              description: >-
                The chunkserver runs, but programs may wait for it. 'lcfs status' names the machines. Open the port in the firewalls
                between them.
      - alertname: LcfsServerRunsTwice
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, server: master-2, role: master }
            exp_annotations:
              summary: master-2 runs twice
              description: Its directory was copied to another machine. 'lcfs status' names both machines. Stop the copy.
      - { alertname: LcfsPortClosed, eval_time: 15m }
      - { alertname: LcfsServerRunsTwice, eval_time: 15m }

  - name: coding is held up for an hour, and later for good
    interval: 1m
    input_series:
      - { series: 'lcfs_cluster_coding_held_up{instance="a"}', values: "1x60 0x60 1x400" }
    alert_rule_test:
      - { alertname: LcfsCodingHeldUp, eval_time: 7h }
      - alertname: LcfsCodingHeldUp
        eval_time: 8h30m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: Erasure coding is on, but lcfs codes no chunks
              description: The data is safe, but new data keeps all its copies. 'lcfs status' has the reason and the remedy.

  - name: one project fills with bytes, one has all its files, and one has no quota
    interval: 1m
    input_series:
      - { series: 'lcfs_cluster_project_used_bytes{instance="a",project="0000000000a1",label="films"}', values: "79x89 80x89 95x89 10x9" }
      - { series: 'lcfs_cluster_project_limit_bytes{instance="a",project="0000000000a1",label="films"}', values: "100x279" }
      - { series: 'lcfs_cluster_project_used_files{instance="a",project="0000000000b2"}', values: "10x19 0x259" }
      - { series: 'lcfs_cluster_project_limit_files{instance="a",project="0000000000b2"}', values: "10x279" }
      - { series: 'lcfs_cluster_project_used_bytes{instance="a",project="0000000000c3"}', values: "1000x279" }
    alert_rule_test:
      - alertname: LcfsProjectNearlyFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, project: 0000000000b2, quota: files }
            exp_annotations:
              summary: Project 0000000000b2 uses 100% of its quota of files
              description: &nearlyFull >-
                At 100% programs there get "Disk quota exceeded". Delete files there, or raise the quota with 'lcfs project set'. 'lcfs
                project list' shows the directory.
      - { alertname: LcfsProjectFilling, eval_time: 85m }
      - alertname: LcfsProjectFilling
        eval_time: 170m
        exp_alerts:
          - exp_labels: { severity: warning, project: 0000000000a1, label: films, quota: bytes }
            exp_annotations:
              summary: Project 0000000000a1 (films) uses 80% of its quota of bytes
              description: Delete files there, or raise the quota with 'lcfs project set'. 'lcfs project list' shows the directory.
      - { alertname: LcfsProjectNearlyFull, eval_time: 170m }
      - { alertname: LcfsProjectFilling, eval_time: 260m }
      - alertname: LcfsProjectNearlyFull
        eval_time: 260m
        exp_alerts:
          - exp_labels: { severity: warning, project: 0000000000a1, label: films, quota: bytes }
            exp_annotations:
              summary: Project 0000000000a1 (films) uses 95% of its quota of bytes
              description: *nearlyFull
      - { alertname: LcfsProjectNearlyFull, eval_time: 275m }

  - name: a project has nearly all its metadata
    interval: 1m
    input_series:
      - { series: 'lcfs_cluster_project_metadata_used_bytes{instance="a",project="0000000000d4"}', values: "96x19" }
      - { series: 'lcfs_cluster_project_metadata_limit_bytes{instance="a",project="0000000000d4"}', values: "100x19" }
    alert_rule_test:
      - alertname: LcfsProjectNearlyFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, project: 0000000000d4, quota: metadata }
            exp_annotations:
              summary: Project 0000000000d4 uses 96% of its quota of metadata
              description: *nearlyFull

  - name: a further volume fills
    interval: 1m
    input_series:
      - { series: 'lcfs_cluster_volume_used_bytes{instance="a",volume="hr"}', values: "80x89 96x19" }
      - { series: 'lcfs_cluster_volume_limit_bytes{instance="a",volume="hr"}', values: "100x109" }
    alert_rule_test:
      - alertname: LcfsVolumeFilling
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, volume: hr, quota: bytes }
            exp_annotations:
              summary: Volume hr uses 80% of its quota of bytes
              description: Have its members delete files, or raise the quota with 'lcfs volume set hr'.
      - alertname: LcfsVolumeNearlyFull
        eval_time: 100m
        exp_alerts:
          - exp_labels: { severity: warning, volume: hr, quota: bytes }
            exp_annotations:
              summary: Volume hr uses 96% of its quota of bytes
              description: Have its members delete files, or raise the quota with 'lcfs volume set hr'.

  - name: offsite runs fail across a change of the leader, until the copy is overdue
    interval: 5m
    input_series:
      - { series: 'lcfs_cluster_offsite_failed{instance="a",destination="/usb"}', values: "1x47 stale" }
      - { series: 'lcfs_cluster_offsite_failed{instance="b",destination="/usb"}', values: "_x48 1x83 0x24" }
      - { series: 'lcfs_cluster_offsite_overdue{instance="b",destination="/usb"}', values: "_x48 0x59 1x23 0x24" }
      - { series: 'lcfs_cluster_offsite_losses{instance="b",destination="/usb"}', values: "_x48 0x59 1x23 0x24" }
    alert_rule_test:
      - { alertname: LcfsOffsiteDamaged, eval_time: 8h }
      - alertname: LcfsOffsiteDamaged
        eval_time: 10h
        exp_alerts:
          - exp_labels: { severity: warning, destination: /usb }
            exp_annotations:
              summary: /usb has lost files of offsite copies
              description: "'lcfs status' says what is lost, and 'lcfs offsite check' shows which copies are whole."
      - { alertname: LcfsOffsiteFailing, eval_time: 7h }
      - { alertname: LcfsOffsiteOverdue, eval_time: 9h }
      - alertname: LcfsOffsiteFailing
        eval_time: 9h
        exp_alerts:
          - exp_labels: { severity: warning, destination: /usb }
            exp_annotations:
              summary: Offsite runs to /usb fail
              description: "'lcfs status' shows the last error and its remedy."
      - alertname: LcfsOffsiteOverdue
        eval_time: 10h
        exp_alerts:
          - exp_labels: { severity: warning, destination: /usb }
            exp_annotations:
              summary: The offsite copy in /usb is overdue
              description: >-
                Two periods have passed without a complete copy. 'lcfs status' shows the last error, and 'lcfs offsite run' tries now.
      - { alertname: LcfsOffsiteFailing, eval_time: 12h }
      - { alertname: LcfsOffsiteOverdue, eval_time: 12h }

  - name: a master falls behind, and a dead one has another alert
    interval: 1m
    input_series:
      - { series: 'lcfs_cluster_master_behind_seconds{server="master-2"}', values: "0+60x20" }
      - { series: 'lcfs_cluster_master_behind_seconds{server="master-3"}', values: "0x4 30x9 0x5" }
      - { series: 'lcfs_cluster_server_up{server="master-2",role="master"}', values: "0x20" }
      - { series: 'lcfs_cluster_server_up{server="master-3",role="master"}', values: "1x20" }
    alert_rule_test:
      - { alertname: LcfsMasterBehind, eval_time: 8m }
      - alertname: LcfsMasterBehind
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, server: master-3 }
            exp_annotations:
              summary: master-3 falls behind the leader
              description: A take-over there would lose the latest changes. Its line or its disk is too slow.
      - { alertname: LcfsMasterBehind, eval_time: 18m }

  - name: a zone is full across a change of the leader, and another one only for a while
    interval: 1m
    input_series:
      - { series: 'lcfs_cluster_zone_full{instance="a",zone="home"}', values: "1x29 stale" }
      - { series: 'lcfs_cluster_zone_full{instance="b",zone="home"}', values: "_x30 1x59 0x29" }
      - { series: 'lcfs_cluster_zone_full{instance="b",zone="office"}', values: "_x30 1x44 0x44" }
    alert_rule_test:
      - { alertname: LcfsZoneFull, eval_time: 55m }
      - alertname: LcfsZoneFull
        eval_time: 65m
        exp_alerts:
          - exp_labels: { severity: warning, zone: home }
            exp_annotations:
              summary: The zone home is full
              description: New chunks may lie in only one zone. Add a disk or a chunkserver there, or delete files.
      - { alertname: LcfsZoneFull, eval_time: 95m }

  - name: chunks stay in one zone across a change of the leader, and those of another zone are copied in time
    interval: 5m
    input_series:
      - { series: 'lcfs_cluster_zone_only_bytes{instance="a",zone="office"}', values: "1048576x35 stale" }
      - { series: 'lcfs_cluster_zone_only_bytes{instance="b",zone="office"}', values: "_x36 3221225472x59 0x23" }
      - { series: 'lcfs_cluster_zone_only_bytes{instance="b",zone="home"}', values: "_x36 1048576x47 0x35" }
    alert_rule_test:
      - { alertname: LcfsChunksInOneZone, eval_time: 5h55m }
      - alertname: LcfsChunksInOneZone
        eval_time: 6h5m
        exp_alerts:
          - exp_labels: { severity: warning, zone: office }
            exp_annotations:
              summary: 3GiB lie only in the zone office
              description: The loss of that zone would destroy files. 'lcfs status' says whether the other zones are away or full.
      - { alertname: LcfsChunksInOneZone, eval_time: 9h30m }

  - name: no master at all
    interval: 1m
    input_series:
      - { series: 'up{job="lcfs-master",instance="a"}', values: "0x20" }
    alert_rule_test:
      - alertname: LcfsNoLeader
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: No master of lcfs leads
              description: >-
                Nothing can be opened or changed, unless it is only Prometheus that reaches no master. More than half of the masters have to
                run and reach one another: 'lcfs status' on a master names the dead ones and the closed ports.
