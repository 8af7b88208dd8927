"""`make test-ops`: what an operator relies on, with the real programs.

test_upgrade.py      rolling upgrades between builds whose wire differs;  builds.py  makes those
test_behaviour.py    programs.py  sees the same on the last release and on this checkout
test_prometheus.py   docs/monitoring.md on hosts with keys, and every query of alerts and dashboard
test_alerts.py       each alert fires on its samples, by promtool
test_endpoint.py     the HTTP port of real nodes: metrics, probes, clients that misbehave
test_systemd.py      the unit
"""
