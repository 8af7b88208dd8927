# Scrapes the cluster of docs/deployment.md. Rules and dashboard expect a job for each
# cluster, whose name begins with "kvnode".
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: kvnode
    # Prometheus notices when this file changes.
    file_sd_configs:
      - files: [targets.yml]
