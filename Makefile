# Two commands matter: `make demo` and `make test`. Both need only python3 (3.11+) and make.
PYTHON ?= python3
BIN := .venv/bin

.PHONY: setup test test-all demo bench bench-peers numbers shape reshape overload storm detection kill-rounds strong healing mutants fuzz lint types check clean console-numbers pictures async redis-suite
.PHONY: redis-py-suite memcached-suite pymemcache-suite cluster-clients web-apps

setup: .venv/.done

# An editable install is an import hook, which type checkers do not run. They read the .pth file.
.venv/.done: pyproject.toml
	$(PYTHON) -c 'import sys; sys.exit("Python 3.11 or newer is needed" if sys.version_info < (3, 11) else 0)'
	@echo 'Setting up .venv with all that the project needs. This takes a minute or two.'
	$(PYTHON) -m venv .venv
	$(BIN)/pip install -q --disable-pip-version-check -e '.[dev]'
	echo '$(CURDIR)' > "$$($(BIN)/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))')/kvctl-source.pth"
	$(BIN)/python -m compileall -q kvctl kvnode
	@touch .venv/.done
	@echo 'Done. Next: . .venv/bin/activate && kvctl up'

# Without bytecode each process that a test starts would compile what was edited since `make setup`.
PYTEST := PYTHONDONTWRITEBYTECODE= $(BIN)/pytest --dist loadfile --no-loadscope-reorder
# One more than two cores, because tests of real nodes mostly wait.
WORKERS ?= 3

test: setup
	$(PYTEST) -n $(WORKERS)

# Everything, more seeds, and the invariants after every simulated turn: half an hour to an hour.
test-all: setup
	TEST_ALL=1 KVSIM_SEEDS=1..125 KVSIM_STRONG=1..50 KVSIM_REAPING=4..6 BABBLE=1..6 $(PYTEST) -n 2

# Every lab of `kvctl learn` on real nodes: about two minutes.
.PHONY: test-labs
test-labs: setup
	TEST_ALL=1 $(PYTEST) --dist load --maxschedchunk 1 -n 4 tests/live/test_labs.py

# Every example of the manual on real nodes: about three minutes.
.PHONY: test-docs
test-docs: setup
	$(PYTEST) --dist load -n 2 tests/manual/test_examples.py::test_the_examples_work

demo: setup
	$(BIN)/kvctl demo tour

bench: setup
	$(BIN)/python -m tests.tools.bench

# Beside Redis, etcd and memcached, where they are installed. Takes ten minutes.
bench-peers: setup
	$(BIN)/python -m bench.peers

# The other sections of docs/performance.md: three minutes, two, fourteen (or FOR=SECONDS), and a few.
.PHONY: bench-doors bench-costs bench-steady bench-pipelines
bench-doors bench-costs bench-steady bench-pipelines: bench-%: setup
	$(BIN)/python -m bench.$* $(FOR)

# A cluster with keys beside one without: five minutes (or FOR=ROUNDS, of 7).
.PHONY: bench-keys
bench-keys: setup
	$(BIN)/python -m bench.keys $(FOR)

# Twenty minutes of new keys that expire (or FOR="SECONDS RATE ENGINE"): do rows, disk and memory level off?
.PHONY: bench-expiry
bench-expiry: setup
	$(BIN)/python -m bench.expiry $(FOR)

# The engines sqlite and rocksdb side by side: under three minutes (or FOR=KEYS).
.PHONY: bench-engines
bench-engines: setup
	$(BIN)/python -m bench.engines $(FOR)

# Twenty minutes, or some parts: FOR="nodes cores simulated keys repair background".
.PHONY: bench-scale
bench-scale: setup
	$(BIN)/pip install -q --disable-pip-version-check -e '.[plots]'
	$(BIN)/python -m bench.scale $(FOR)

numbers: setup
	$(BIN)/python -m tests.tools.numbers gossip kill drain repair

shape: setup
	$(BIN)/python -m tests.tools.shape

reshape: setup
	$(BIN)/python -m tests.tools.reshaping

overload: setup
	$(BIN)/python -m tests.tools.overload

console-numbers: setup
	$(BIN)/python -m tests.tools.console_numbers

pictures: setup
	$(BIN)/python -m tests.tools.console_pictures docs

storm: setup
	$(BIN)/python -m tests.tools.numbers storm

strong: setup
	$(BIN)/python -m tests.tools.numbers strong

detection: setup
	KILLS=50 $(BIN)/pytest tests/live/test_failure.py -k noticed -s --timeout 1800

kill-rounds: setup
	KILL_ROUNDS=200 $(BIN)/pytest tests/live/test_kill_rounds.py -s --timeout 1800

healing: setup
	$(BIN)/python -m tests.tools.healing

mutants: setup
	$(BIN)/python -m tests.mutants

# Tests and clients of others, which are not in here: make redis-suite REDIS=/path/to/redis-7.2.4
# With ARGS=--peer the four suites test the installed redis-server or memcached instead.
redis-suite: setup
	$(BIN)/python -m tests.tools.suites.redis_tcl $(REDIS) $(ARGS)

redis-py-suite: setup
	$(BIN)/python -m tests.tools.suites.redis_py $(REDIS_PY) $(ARGS)

memcached-suite: setup
	$(BIN)/python -m tests.tools.suites.memcached_perl $(MEMCACHED) $(ARGS)

pymemcache-suite: setup
	$(BIN)/python -m tests.tools.suites.pymemcache_py $(PYMEMCACHE) $(ARGS)

cluster-clients: setup
	$(BIN)/python -m tests.tools.suites.cluster_clients $(IOREDIS)

web-apps: setup
	$(BIN)/python -m tests.tools.suites.web_apps $(WEB)

fuzz: setup
	$(BIN)/python -m tests.harness.kvctl.filefuzz
	$(BIN)/python -m tests.harness.fronts.logins
	$(BIN)/python -m tests.harness.kvctl.labfuzz
	$(BIN)/python -m tests.tools.fuzz

# The asynchronous client's operations, from those of the synchronous one.
async: setup
	$(BIN)/python -m tests.tools.make_async

# Record today's layouts of frames and stored records, after a change that keeps the promises.
.PHONY: layouts release
layouts: setup
	$(BIN)/python -m tests.releases.layouts

# Record what a release writes and offers, for all later ones to keep: make release NAME=1.0 [SOURCE=DIR]
release: setup
	$(BIN)/python -m tests.releases.record $(NAME) $(SOURCE)

lint: setup
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .

types: setup
	$(BIN)/mypy

check: lint types test

clean:
	rm -rf .venv build *.egg-info
