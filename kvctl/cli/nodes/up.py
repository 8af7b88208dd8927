"""`kvctl up` and `kvctl down`: start and stop a cluster on this machine.

Promises: `up` returns when every node sees all others on one epoch. `down` stops what `up` started,
and nothing else. Never: deletes data without `--wipe` and a yes.
"""

from __future__ import annotations

import time
from contextlib import suppress
from importlib.util import find_spec
from operator import itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from msgspec.structs import replace

from kvctl.cli.line.command import Ctl, DryRun, Yes, command
from kvctl.cli.line.consent import agreed
from kvctl.cli.line.words import Usage, byte_count
from kvctl.cli.nodes.cache import cache_flag
from kvctl.client import endpoints
from kvctl.client.errors import KvError, LaunchFailed, Refused
from kvctl.credentials import ADMIN_IDENTITY
from kvctl.effects import Changes, Db, Destroys
from kvctl.local.spec import NODES_MAX
from kvctl.output import suggest
from kvnode.config import PAIR_BYTES_CEILING, PRESETS, Settings
from kvnode.protocol.names import port_of

if TYPE_CHECKING:
    from kvctl.local.cluster import Cluster, ClusterSpec
    from kvctl.output import Object, View

NODES, N, Q, BASE_PORT = 5, 3, 256, 7001
PRESET_NODES = {"redis": 3}
DURABILITIES = ("fsync", "os", "none")
ENGINES = ("sqlite", "rocksdb")
EACH_START = ("allow_faults", "max_pair", "allow_flush", "preset")
"""Flags that each start may choose anew, and that hold until one does."""

Name = Annotated[str, typer.Option("--name", metavar="NAME", help="The cluster's name.")]


def register(app: typer.Typer) -> None:
    """Add these commands."""
    command(app, Changes(host=True, db=Db.NEEDLESS))(up)
    effect = Destroys(
        question="Stop all nodes of this cluster that `kvctl up` started.",
        host=True,
        loses_data=itemgetter("wipe"),
        db=lambda given: Db.REFUSED if given["wipe"] else Db.NEEDLESS,
    )
    command(app, effect)(down)


def up(
    ctl: Ctl,
    nodes: Annotated[
        int | None,
        typer.Option(
            metavar="K", min=1, max=NODES_MAX, help=f"Number of nodes (default: {NODES})."
        ),
    ] = None,
    name: Name = "local",
    n: Annotated[
        int | None, typer.Option("-n", min=1, max=16, help=f"Replicas of each key (default: {N}).")
    ] = None,
    q: Annotated[
        int | None,
        typer.Option("-q", help=f"Partitions, a power of two, 16..16384 (default: {Q})."),
    ] = None,
    placement: Annotated[
        str | None,
        typer.Option(
            "--placement",
            metavar="PLACEMENT",
            help="spread (default: joins move the least data) or groups (more throughput).",
        ),
    ] = None,
    base_port: Annotated[
        int | None,
        typer.Option(metavar="PORT", min=1, max=65535, help=f"Port of n1 (default: {BASE_PORT})."),
    ] = None,
    durability: Annotated[
        str | None, typer.Option(metavar="LEVEL", help="fsync (default), os or none.")
    ] = None,
    engine: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="sqlite (default), or rocksdb if that extra is installed."
        ),
    ] = None,
    settings: Annotated[
        str | None,
        typer.Option(
            "--config", metavar="FILE.toml", help="A TOML file with settings for every node."
        ),
    ] = None,
    preset: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="redis: three nodes, values up to 1MB, FLUSHDB, and cluster_enabled:0. Or none.",
        ),
    ] = None,
    max_pair: Annotated[
        str | None,
        typer.Option(
            metavar="SIZE", help="Maximum size of a key and its value, up to 1MB (default: 10KB)."
        ),
    ] = None,
    cache: Annotated[
        str | None,
        typer.Option(
            metavar="DB=SIZE", help="Make a database a cache, and serve it to memcached clients."
        ),
    ] = None,
    allow_flush: Annotated[
        bool | None,
        typer.Option(
            "--allow-flush/--no-allow-flush",
            help="Let FLUSHDB and flush_all delete all keys (default: no).",
        ),
    ] = None,
    allow_faults: Annotated[
        bool | None,
        typer.Option(
            "--allow-faults/--no-allow-faults", help="Allow fault injection (default: yes)."
        ),
    ] = None,
    fronts: Annotated[
        bool | None,
        typer.Option(
            "--fronts/--no-fronts",
            help="Open the Redis, memcached and DynamoDB ports, 1000 to 3000 above each node's "
            "port (default: yes).",
        ),
    ] = None,
    redis: Annotated[
        int | None,
        typer.Option(metavar="PORT", min=1, max=65535, help="Port of n1 for Redis clients."),
    ] = None,
    memcached: Annotated[
        int | None,
        typer.Option(metavar="PORT", min=1, max=65535, help="Port of n1 for memcached clients."),
    ] = None,
    dynamodb: Annotated[
        int | None,
        typer.Option(metavar="PORT", min=1, max=65535, help="Port of n1 for DynamoDB clients."),
    ] = None,
    sentinel: Annotated[
        int | None,
        typer.Option(
            metavar="PORT", min=1, max=65535, help="Port of n1 as a Redis Sentinel (default: none)."
        ),
    ] = None,
    metrics: Annotated[
        int | None,
        typer.Option(metavar="PORT", min=0, max=65535, help="Port of n1 for Prometheus; 0: none."),
    ] = None,
    no_redis: Annotated[bool, typer.Option("--no-redis", help="Disable the Redis port.")] = False,
    no_memcached: Annotated[
        bool, typer.Option("--no-memcached", help="Disable the memcached port.")
    ] = False,
    no_dynamodb: Annotated[
        bool, typer.Option("--no-dynamodb", help="Disable the DynamoDB port.")
    ] = False,
    no_sentinel: Annotated[
        bool, typer.Option("--no-sentinel", help="Disable the Sentinel port.")
    ] = False,
    secure: Annotated[
        bool, typer.Option("--secure", help="Require authentication; see `kvctl auth`.")
    ] = False,
    tls_cert: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="With --secure: the TLS certificate (PEM) of the Redis, memcached and DynamoDB "
            "ports.",
        ),
    ] = None,
    tls_key: Annotated[
        str | None, typer.Option(metavar="FILE", help="The private key of that certificate.")
    ] = None,
    wait: Annotated[
        bool, typer.Option("--wait/--no-wait", help="Wait until the cluster is ready.")
    ] = True,
) -> None:
    """Start a cluster on this machine. An existing cluster restarts with its data."""
    from kvctl.local import cluster as local

    begun = time.monotonic()
    declared = None if cache is None else cache_flag(cache)
    if declared and not wait:
        raise Usage("--cache needs a cluster that is ready: leave --no-wait out")
    doors = {
        "redis": door_port("redis", redis, shut=no_redis or fronts is False),
        "memcached": door_port("memcached", memcached, shut=no_memcached or fronts is False),
        "dynamodb": door_port("dynamodb", dynamodb, shut=no_dynamodb or fronts is False),
        "sentinel": door_port("sentinel", sentinel, shut=no_sentinel or fronts is False),
        "metrics": metrics,
    }
    asked: dict[str, int | str | None] = {
        "nodes": nodes,
        "n": n,
        "q": q,
        "placement": placement,
        "base_port": base_port,
        "durability": durability,
        "engine": engine,
        "config": settings,
        "allow_faults": allow_faults,
        "fronts": fronts,
        "max_pair": None if max_pair is None else pair_limit(max_pair),
        "allow_flush": allow_flush,
        "preset": preset_name(preset),
        **doors,
        **key_flags(tls_cert, tls_key, secure=secure),
    }
    if (local.cluster_path(name) / "cluster.json").exists():
        cluster = local.load(name)
        if not cluster.running():
            # These are no properties of the data, so each start may choose other values.
            cluster.spec = with_doors(with_flags(cluster.spec, asked), doors, fronts=fronts)
            if settings:
                cluster.spec = replace(cluster.spec, config=config_path(settings))
        _check_placement(cluster, placement)
        differs = contradictions(cluster, asked)
        if differs:
            # What these say is in the data of the nodes, too, and cannot change.
            again = "kvctl up" if name == "local" else suggest("kvctl up --name {}", name)
            if not contradictions(cluster, {k: v for k, v in asked.items() if k not in EACH_START}):
                stop = "kvctl down" if name == "local" else suggest("kvctl down --name {}", name)
                text = f"cluster {name} runs with {differs}"
                raise LaunchFailed(text, f"{stop}, then this command again: the data stays")
            raise LaunchFailed(
                f"cluster {name} exists with {differs}, which cannot be changed",
                f"{again} starts it as it is; kvctl up --name OTHER makes another one",
            )
    else:
        spec = with_flags(new_spec(name, asked), asked)
        cluster = local.Cluster(with_doors(spec, doors, fronts=fronts))
    running = cluster.running()
    if running:
        ctl.note(f"cluster {name} runs already")
        with cluster.changing():
            cluster.save()
    else:
        cluster.spec = with_usual_dynamodb(ctl, cluster.spec)
        cluster.start_all(wait=wait)
    if declared:
        make_cache(ctl, cluster, *declared)
    took_ms = round((time.monotonic() - begun) * 1000)
    ctl.shared.retargets = True
    ctl.show(up_view(cluster, took_ms))
    tell_preset(ctl, cluster, ready=wait)
    advise(ctl, cluster)


def preset_name(given: str | None) -> str | None:
    """What `--preset` names. Raises `Usage`."""
    if given is not None and given not in PRESETS:
        raise Usage(f"--preset must be {' or '.join(PRESETS)}, not {given!r}")
    return given


def tell_preset(ctl: Ctl, cluster: Cluster, *, ready: bool) -> None:
    """Print the settings of the preset. Only a node knows which of them are overridden."""
    from kvctl.facts.health import reports_of
    from kvctl.operate.look import look

    preset = PRESETS.get(cluster.spec.preset)
    if not preset:
        return
    shown = {name: f"{value} (unless overridden)" for name, value in preset.items()}
    if ready:
        with suppress(KvError), cluster.client() as client:
            shown |= {
                each.name: f"{each.value}{'' if each.source == 'preset' else ' (overridden)'}"
                for report in reports_of(look(client))
                for each in report.settings
            }
    settings = ", ".join(f"{name} = {shown[name].lower()}" for name in preset)
    ctl.note(f"preset {cluster.spec.preset}: {settings}")


def make_cache(ctl: Ctl, cluster: Cluster, db: int, budget: int) -> None:
    """Declare the cache of `--cache`. Raises `KvError`, also if its database holds keys."""
    from kvctl.operate.caches import declare_cache, declaring_risks
    from kvctl.operate.look import look

    with cluster.client() as client:
        report = look(client)
        if declaring_risks(client, report, db):
            text = f"the cluster runs, but database {db} holds keys, which a cache may evict"
            raise Refused(text, suggest("kvctl cache set {} {} --memcached", db, budget))
        declare_cache(client, report, db, budget, memcached=True)
    ctl.note(f"database {db} is a cache, and the memcached ports serve it")


def door_port(protocol: str, port: int | None, *, shut: bool) -> int | None:
    """The port that the flags give to a door of n1: 0 for none, None if they are silent. Raises `Usage`."""
    if shut and port:
        raise Usage(f"--{protocol} enables a port that another flag disables")
    return 0 if shut else port


def key_flags(cert: str | None, key: str | None, *, secure: bool) -> dict[str, int | str | None]:
    """What the flags say about keys; None where they are silent. Raises `Usage`."""
    if (cert is None) != (key is None) or (cert is not None and not secure):
        raise Usage("--tls-cert and --tls-key go together, and with --secure")
    files = {"tls_cert": cert, "tls_key": key}
    for file in files.values():
        if file is not None and not Path(file).is_file():
            raise Usage(f"there is no file {file}")
    paths = {name: file and str(Path(file).absolute()) for name, file in files.items()}
    return {"secure": secure or None, **paths}


def pair_limit(text: str) -> int:
    """The bytes that `--max-pair` names. Raises `Usage`."""
    limit = byte_count(text)
    if not 1 <= limit <= PAIR_BYTES_CEILING:
        raise Usage(f"--max-pair is from 1 to {PAIR_BYTES_CEILING:,} bytes (1MB), not {limit:,}")
    return limit


def with_flags(spec: ClusterSpec, asked: dict[str, int | str | None]) -> ClusterSpec:
    """The cluster with the keys and settings that the flags ask for. What they leave out stays."""
    import msgspec

    names = ("secure", "tls_cert", "tls_key", *EACH_START)
    given = {name: asked[name] for name in names if asked[name] is not None}
    return msgspec.structs.replace(spec, **given)


def with_doors(
    spec: ClusterSpec, ports: dict[str, int | None], *, fronts: bool | None
) -> ClusterSpec:
    """The cluster with the doors that the flags name. The others stay as they are. Raises `Usage`."""
    import msgspec

    from kvctl.local.cluster import MEMCACHED_PORTS, REDIS_PORTS

    usual = {"redis": REDIS_PORTS, "memcached": MEMCACHED_PORTS}
    if ports["memcached"] and spec.secure and not spec.tls_cert:
        raise Usage(
            "in a secured cluster, memcached clients authenticate by TLS: add --tls-cert and --tls-key"
        )
    above = (usual if fronts else {}) | spec.door_offsets
    kept = spec.dynamodb_chosen and bool(spec.dynamodb_above or not fronts)
    above |= {} if kept else {"dynamodb": 0}
    above |= {
        name: port and port - spec.base_port for name, port in ports.items() if port is not None
    }
    if above.get("sentinel") and not above.get("redis"):
        raise Usage("the Sentinel port needs the Redis port: add --redis PORT, or --no-sentinel")
    metrics_above = above.pop("metrics", spec.metrics_above)
    spec = msgspec.structs.replace(
        spec,
        metrics_above=metrics_above,
        fronts=any(above.values()),
        redis_above=above.get("redis", 0),
        memcached_above=above.get("memcached", 0),
        dynamodb_above=above.get("dynamodb", 0),
        sentinel_above=above.get("sentinel", 0),
        dynamodb_chosen=kept or ports["dynamodb"] is not None,
    )
    used = [port_of(address) for address in spec.listens(*spec.nodes)]
    nodes = f"{len(spec.nodes)} nodes from port {spec.base_port} on"
    if max(used) > 65535:
        raise Usage(f"{nodes} need port {max(used)}: the highest port is 65535")
    twice = [port for port in used if used.count(port) > 1]
    if twice or spec.base_port in ports.values():
        raise Usage(f"{nodes} would use port {min(twice, default=spec.base_port)} twice")
    return spec


def with_usual_dynamodb(ctl: Ctl, spec: ClusterSpec) -> ClusterSpec:
    """The cluster with a DynamoDB door of which no flag has spoken, unless its ports cannot be had."""
    import msgspec

    from kvctl.local.cluster import check_ports
    from kvctl.local.spec import DYNAMODB_PORTS, door_address

    if spec.dynamodb_chosen or not spec.fronts:
        return spec
    wanted = [door_address(node.address, DYNAMODB_PORTS) for node in spec.nodes]
    with suppress(LaunchFailed, OverflowError):
        check_ports(wanted)
        if set(wanted).isdisjoint(spec.listens(*spec.nodes)):
            return msgspec.structs.replace(spec, dynamodb_above=DYNAMODB_PORTS)
    first = spec.base_port + DYNAMODB_PORTS
    ctl.note(
        f"no DynamoDB port: not all ports from {first} on are free. --dynamodb PORT names others"
    )
    return spec


def config_path(file: str) -> str:
    """The absolute path of the file of settings. Raises `Usage`."""
    if not Path(file).is_file():
        raise Usage(f"there is no file {file}")
    return str(Path(file).absolute())


def new_spec(name: str, asked: dict[str, int | str | None]) -> ClusterSpec:
    """The description of a new cluster, from the flags. Raises `Usage`."""
    from kvctl.local.cluster import ClusterSpec, NodeSpec
    from kvnode.protocol.names import name_problem
    from kvnode.protocol.ring import PLACEMENTS, Q_MAX, Q_MIN

    def number(what: str, default: int) -> int:
        value = asked[what]
        return default if value is None else int(value)

    count, n, q, port = (
        number("nodes", PRESET_NODES.get(str(asked["preset"]), NODES)),
        number("n", N),
        number("q", Q),
        number("base_port", BASE_PORT),
    )
    durability = str(asked["durability"] or DURABILITIES[0])
    if name_problem(name):
        raise Usage(name_problem(name))
    if not Q_MIN <= q <= Q_MAX or q & (q - 1):
        raise Usage(f"-q must be a power of two, {Q_MIN}..{Q_MAX}, not {q}")
    if durability not in DURABILITIES:
        raise Usage(f"--durability must be one of {', '.join(DURABILITIES)}, not {durability!r}")
    placement = str(asked.get("placement") or "")
    if placement and placement not in PLACEMENTS:
        raise Usage(f"--placement must be one of {', '.join(PLACEMENTS)}, not {placement!r}")
    engine = str(asked["engine"] or ENGINES[0])
    if engine not in ENGINES:
        raise Usage(f"--engine must be one of {', '.join(ENGINES)}, not {engine!r}")
    if engine == "rocksdb" and find_spec("rocksdict") is None:
        raise Usage(
            "--engine rocksdb needs the extra rocksdb: pip install rocksdict, under Python 3.14"
        )
    config = config_path(str(asked["config"])) if asked["config"] else ""
    nodes = [NodeSpec(f"n{i + 1}", f"127.0.0.1:{port + i}") for i in range(count)]
    allowed = asked["allow_faults"] is not False
    return ClusterSpec(
        name=name,
        nodes=nodes,
        n=n,
        q=q,
        placement=placement,
        engine=engine,
        durability=durability,
        config=config,
        allow_faults=allowed,
        fronts=True,
    )


def _check_placement(cluster: Cluster, placement: str | None) -> None:
    """Refuse another placement than the founders had: only a plan can change it."""
    if placement not in (None, cluster.spec.placement or "spread"):
        raise LaunchFailed(
            f"cluster {cluster.name} exists, and was not created with --placement {placement}",
            "start it without that flag; kvctl cluster regroup --keep or --no-keep changes the placement",
        )


def contradictions(cluster: Cluster, asked: dict[str, int | str | None]) -> str:
    """In what the flags contradict the existing cluster. Empty if they do not."""
    spec = cluster.spec
    founders = spec.bootstrap.split(",")
    defaults = replace(Settings(), **PRESETS.get(spec.preset, {}))
    there: dict[str, int | str] = {
        # Nodes may have joined or left since then, so the number of founders is right, too.
        "nodes": len(founders) if asked["nodes"] == len(founders) else len(spec.nodes),
        "n": spec.n,
        "q": spec.q,
        "placement": spec.placement or "spread",
        "durability": spec.durability,
        "engine": spec.engine,
        "base_port": spec.base_port,
        "config": spec.config,
        "allow_faults": spec.allow_faults,
        "max_pair": spec.max_pair or ("as in its file" if spec.config else defaults.max_pair_bytes),
        "allow_flush": defaults.allow_flush if spec.allow_flush is None else spec.allow_flush,
        "preset": spec.preset or defaults.preset,
        "fronts": spec.fronts,
        "secure": spec.secure,
        "tls_cert": spec.tls_cert,
        "tls_key": spec.tls_key,
        "redis": 0,
        "memcached": 0,
        "dynamodb": 0,
        "sentinel": 0,
        "metrics": 0,
        **{protocol: spec.base_port + above for protocol, above in spec.above.items()},
    }
    if asked["config"]:
        asked["config"] = str(Path(str(asked["config"])).absolute())
    return ", ".join(
        f"{what} {there[what]}" for what, value in asked.items() if value not in (None, there[what])
    )


def up_view(cluster: Cluster, took_ms: int) -> View:
    """The view of `up`: where the nodes, their data and their logs are."""
    from kvctl.output import Table, View, show

    nodes: list[Object] = []
    for node in cluster.spec.nodes:
        process = cluster.process(node.name)
        directory = cluster.directory(node.name)
        nodes.append(
            {
                "id": node.name,
                "address": node.address,
                "state": "down" if process is None else "up",
                "pid": None if process is None else process.pid,
                "data": str(directory / "data"),
                "log": str(directory / "log"),
            }
        )
    columns = ("NODE", "ADDRESS", "STATE", "PID", "DATA", "LOG")
    rows = tuple(
        (
            show(n["id"]),
            show(n["address"]),
            n["state"],
            str(n["pid"] or "-"),
            show(n["data"]),
            show(n["log"]),
        )
        for n in nodes
    )
    path = cluster.path
    above = (
        f"Cluster {cluster.name}: {len(cluster.running())} of {len(nodes)} nodes run "
        f"({took_ms / 1000:.1f} s)",
    )
    below: tuple[str, ...] = (f"Data {path}/NODE/data, logs {path}/NODE/log",)
    below += (f"Keys {cluster.keys.path}",) if cluster.spec.secure else ()
    data: Object = {
        "cluster": cluster.name,
        "n": cluster.spec.n,
        "q": cluster.spec.q,
        "nodes": nodes,
        "took_ms": took_ms,
        "connect": ",".join(cluster.addresses),
        "path": str(path),
        "dynamodb": dynamodb_endpoint(cluster.spec),
        "keys": str(cluster.keys.path) if cluster.spec.secure else None,
    }
    return View(
        "up",
        data,
        Table(
            columns=columns,
            rows=rows,
            right=frozenset({"PID"}),
            wide_from=4,
            above=above,
            below=below,
        ),
    )


def advise(ctl: Ctl, cluster: Cluster) -> None:
    """Print what to try next."""
    down = [node.name for node in cluster.spec.nodes if cluster.process(node.name) is None]
    for name in down:
        ctl.note(f"{name} is down: " + suggest("kvctl node start {}", name))
    if cluster.spec.n > len(cluster.spec.nodes):
        ctl.note(
            f"n={cluster.spec.n} with {len(cluster.spec.nodes)} nodes: a key has only as many copies "
            "as there are nodes"
        )
    door = cluster.spec.doors(cluster.spec.nodes[0]).get("redis")
    if door and cluster.running():
        ctl.note("For Redis clients: " + redis_cli(cluster, str(port_of(door))))
    if cluster.spec.sentinels and cluster.running():
        ctl.note(f"For Sentinel clients: {','.join(cluster.spec.sentinels)}")
    if (endpoint := dynamodb_endpoint(cluster.spec)) and cluster.running():
        ctl.note(f"For DynamoDB clients: export AWS_ENDPOINT_URL_DYNAMODB={endpoint}")
    if metrics := cluster.spec.doors(cluster.spec.nodes[0]).get("metrics"):
        ctl.note(f"metrics of {cluster.spec.nodes[0].name}: http://{metrics}/metrics")
    with suppress(KvError):
        _warn_of_another(ctl, cluster)
    ctl.note(
        "next: kvctl status | kvctl put KEY VALUE | kvctl get KEY | kvctl dashboard | kvctl down"
    )


def dynamodb_endpoint(spec: ClusterSpec) -> str | None:
    """The URL of the first node's DynamoDB door, if it has one."""
    door = spec.doors(spec.nodes[0]).get("dynamodb")
    return door and f"{'https' if spec.tls_cert else 'http'}://{door}"


def redis_cli(cluster: Cluster, port: str) -> str:
    """The command with which the operator reaches a Redis door."""
    plain = suggest("redis-cli -p {}", port)
    if not cluster.spec.secure:
        return plain
    password = suggest("REDISCLI_AUTH=$(cat {})", cluster.keys.password_file(ADMIN_IDENTITY))
    tls = suggest(" --tls --cacert {}", cluster.spec.tls_cert) if cluster.spec.tls_cert else ""
    return f"{password} {plain} --user {ADMIN_IDENTITY}{tls}"


def _warn_of_another(ctl: Ctl, cluster: Cluster) -> None:
    """Say if the next commands would reach another cluster, because a context or the environment
    names one.
    """
    found = endpoints.resolve(None)
    if set(found.addresses).isdisjoint(cluster.addresses):
        ctl.note(
            f"kvctl talks to another cluster ({found.origin}): add --connect {cluster.addresses[0]}, "
            f"or end that with kvctl config use --none"
        )


def _default_to_stop(ctl: Ctl) -> str:
    """The cluster `local`. Raises `Usage` if other commands would use another one."""
    from kvctl.cli.nodes.localcluster import local_cluster
    from kvctl.client.errors import NoEndpoint
    from kvctl.output import suggest

    try:
        in_use = local_cluster(ctl)
    except NoEndpoint:
        return "local"
    if in_use is not None and in_use.name == "local":
        return "local"
    hint = "kvctl down --name local"
    if in_use is None:
        other = f"the nodes at {','.join(ctl.target.addresses)}"
    else:
        other = f"the cluster {in_use.name}"
        hint = suggest("kvctl down --name {}", in_use.name) + ", or --name local"
    raise Usage(
        f"without --name this stops the cluster local, but other commands use {other}", hint
    )


def down(
    ctl: Ctl,
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            metavar="NAME",
            help="The local cluster.",
            show_default="local, if other commands use that too",
        ),
    ] = None,
    wipe: Annotated[
        bool, typer.Option("--wipe", help="Delete its data, logs and credentials, too.")
    ] = False,
    yes: Yes = False,
    dry_run: DryRun = False,
) -> None:
    """Stop a cluster that `kvctl up` started."""
    from kvctl.local import cluster as local
    from kvctl.output import Table, View, show

    name = _default_to_stop(ctl) if name is None else name
    cluster = local.load(name)
    what = f"stop {', '.join(cluster.running()) or 'nothing'}"
    risks = [f"{cluster.path} is deleted, with the data of {len(cluster.spec.nodes)} nodes"] * wipe
    if wipe and cluster.spec.secure:
        risks.append("its credentials are deleted too, and no backup has them")
    if not agreed(ctl, "down", what, risks, yes=yes, dry_run=dry_run):
        return
    stopped = cluster.end_all()
    if wipe:
        cluster.remove()
        ctl.shared.retargets = True
    elif not stopped:
        ctl.note(f"cluster {name} did not run")
    data: Object = {"cluster": name, "stopped": stopped, "wiped": wipe}
    row = (show(name), ",".join(map(show, stopped)) or "-", "yes" if wipe else "no")
    ctl.show(View("down", data, Table(("CLUSTER", "STOPPED", "WIPED"), (row,))))
