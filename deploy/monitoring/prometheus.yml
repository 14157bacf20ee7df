# Scrapes lcfs with Prometheus: put your machines' names here and run
#   prometheus --config.file=prometheus.yml
#
# Servers listen only on loopback unless they are started with --http, as in 'lcfs master --http a:9402'. /metrics asks for no
# password, so let only Prometheus reach that port.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - lcfs.rules.yml

scrape_configs:
  # Scrape all masters. Only the leader exports the cluster's metrics, lcfs_cluster_…, so nothing counts twice.
  - job_name: lcfs-master
    static_configs:
      - targets: ["a:9402", "b:9402", "c:9402"]

  - job_name: lcfs-chunkserver
    static_configs:
      - targets: ["a:9412", "b:9412", "c:9412"]

  # Only for mounts with 'lcfs mount --metrics HOST:9422'. The masters export the same for all mounts, except for each mount's queues.
  # - job_name: lcfs-mount
  #   static_configs:
  #     - targets: ["laptop:9422"]
