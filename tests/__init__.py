"""The tests, in the order of the code. Read `core/transcripts` first.

protocol/    messages, rings and contexts as bytes
core/        one node, driven by hand, wing by wing
fronts/      the protocols of Redis and memcached
shell/       engines, sockets and disks
sim/         whole clusters in the simulator
live/        whole clusters of real processes
kvctl/       the command line and the Python clients
console/     the full-screen console
manual/      the pages of the manual, and their examples
workloads/   job queues and other applications at their real size: `make test-workloads`
apps/        locks, limiters, caches and sessions of others: `make test-apps`
ops/         rolling upgrades, Prometheus and systemd: `make test-ops`
kube/        the image, the compose file and the manifests: `make test-kube`
harness/     what these tests share
mutants/     planted bugs, and the tests that must notice them: `make mutants`
suites/      runs the tests of other projects against our front doors
"""
