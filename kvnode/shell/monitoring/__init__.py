"""What a node tells to Prometheus, to probes and to a service manager.

monitor.py    between the loop and the HTTP threads: samples, liveness, readiness. Begin here
metrics.py    every metric, declared once
server.py     `/metrics`, `/healthz` and `/readyz` over HTTP
systemd.py    `READY=1` for a unit of `Type=notify`
"""
