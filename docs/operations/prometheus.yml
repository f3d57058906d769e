# What Prometheus scrapes of a cluster that `ashlar quickstart` or `ashlar init --ports` made on this machine.
# Adjust the addresses: they are in [http] of each node's file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: ashlar-namenode
    static_configs:
      - targets: ["127.0.0.1:8030", "127.0.0.1:8031", "127.0.0.1:8032"]
  - job_name: ashlar-datanode
    static_configs:
      - targets: ["127.0.0.1:9766", "127.0.0.1:9767", "127.0.0.1:9768"]
  - job_name: ashlar-s3
    metrics_path: /-/metrics
    static_configs:
      - targets: ["127.0.0.1:9000"]
  - job_name: ashlar-hdfs
    metrics_path: /-/metrics
    static_configs:
      - targets: ["127.0.0.1:9820"]
