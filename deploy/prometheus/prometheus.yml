# Scrapes the cluster of docs/three-machines.md. Rules and dashboard expect a job for each
# cluster, whose name begins with "kvnode".
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: kvnode
    static_configs:
      - targets: ["kv1:9101", "kv2:9101", "kv3:9101"]
