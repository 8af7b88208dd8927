"""Every kind of fault that can be injected, one row each (`FAULT_KINDS`).

Promises: the commands, the console's form, the dry run, scenario files, the labels of `diagnose` and
the manual's tables all follow from these rows. Never: breaks anything: `shell/faults.py` has the real
effects, and `sim/cases/breaker.py` the simulated ones.

docs/internals/contributing.md "Add a kind of fault" has the recipe.
"""

from __future__ import annotations

from enum import Enum

from msgspec import Struct

from kvnode import config
from kvnode.protocol import spelling

KILL, STOP, PAUSE, WIPE, RESTART = "kill", "stop", "pause", "wipe", "restart"
PARTITION, DELAY, DROP = "partition", "delay", "drop"
DUPLICATE, REORDER, CORRUPT = "duplicate", "reorder", "corrupt"
SLOW_DISK, NEARLY_FULL_DISK = "slow-disk", "nearly-full-disk"
FULL_DISK, FAIL_FSYNC, BITROT = "full-disk", "fail-fsync", "bitrot"
SKEW, LOSE_WRITES, LAG, THROTTLE = "skew", "lose-writes", "lag", "throttle"


class FaultLayer(Enum):
    """What a fault breaks."""

    PROCESS = "process"
    """The node's process, by a signal from outside."""
    FILES = "files"
    """The node's files, from outside."""
    NETWORK = "network"
    """What the node sends to other nodes. The real effect is in `Faults.fates`."""
    COMMITS = "commits"
    """The node's commits. The real effect is in `FaultyEngine`."""
    NODE = "node"
    """Anything else inside the node, such as its clock."""
    TABLES = "tables"
    """Only what DynamoDB clients are told. No stored data is affected."""


class FaultTarget(Enum):
    """How the nodes of a fault are named. The value is how the manual writes that."""

    NODE = "NODE"
    NODES = "NODE,..."
    PROCESSES = "NODE..."
    PROCESSES_OR_RACK = "[NODE...]"
    LINK = "LINK"
    SIDES = "A,B [C,D]"


class FaultEnd(Enum):
    """How a fault ends. The value says so in the manual."""

    TIMER = f"after {config.FAULT_FOR_MS // 1000} s"
    TIMER_OR_EXIT = f"{TIMER}; a node that it has stopped stays down until it is healed"
    RESUME = f"after {config.FAULT_PAUSE_MS // 1000} s"
    HEAL = "when it is healed"
    START = "when the node serves again"
    REPAIR = "when the cluster has repaired the copies"


class AmountUnit(Enum):
    """What the amount of a fault measures. `Fault.amount` has times in milliseconds."""

    TIME = "time"
    OFFSET = "offset"
    """A time that may be negative."""
    SHARE = "share"
    RATE = "rate"

    @property
    def is_time(self) -> bool:
        """Whether amounts are milliseconds."""
        return self in (AmountUnit.TIME, AmountUnit.OFFSET)

    @property
    def placeholder(self) -> str:
        """What stands for an amount in the usage of a command."""
        return "TIME" if self.is_time else self.name

    def read(self, text: str) -> float:
        """The amount that a text means. Raises `Misspelt`."""
        match self:
            case AmountUnit.TIME:
                return spelling.read_seconds(text) * 1000
            case AmountUnit.OFFSET:
                return spelling.read_signed_seconds(text) * 1000
            case AmountUnit.SHARE:
                return spelling.read_share(text)
            case AmountUnit.RATE:
                return spelling.read_rate(text)

    def write(self, amount: float) -> str:
        """An amount as `fault ls` prints it: `30%`, `100ms`, `-5s`, `20/s`."""
        if self is AmountUnit.SHARE:
            return f"{amount * 100:.10g}%"
        if self is AmountUnit.RATE:
            return f"{amount:.10g}/s"
        return f"{amount:.10g}ms" if amount % 1000 else f"{amount / 1000:.10g}s"


class FaultAmount(Struct, frozen=True, kw_only=True):
    """How strong a fault can be."""

    unit: AmountUnit
    most: str
    """The largest amount, as a user writes it. The smallest is above 0; for a rate it is 1."""
    about: str
    """What the amount says, for help and the console's form."""
    example: str
    jitter: bool = False
    """Whether the amount may vary, by `--jitter`."""

    def allows(self, amount: float) -> bool:
        """Whether an amount is in range. NaN is not."""
        size = abs(amount) if self.unit is AmountUnit.OFFSET else amount
        large_enough = size >= 1 if self.unit is AmountUnit.RATE else size > 0
        return large_enough and size <= self.unit.read(self.most)

    @property
    def range(self) -> str:
        """The amounts that are allowed, in words."""
        if self.unit is AmountUnit.RATE:
            return f"a rate from 1/s to {self.most}"
        if self.unit is AmountUnit.OFFSET:
            return f"a time other than 0, and up to {self.most} either way"
        return f"a {self.unit.value} above 0 and up to {self.most}"


class QuorumLoss(Enum):
    """What no longer counts for a quorum under a fault."""

    LINK = "link"
    """No message crosses the link within the time of a request."""
    REPLICA = "replica"
    """The node takes no write."""
    COORDINATOR = "coordinator"
    """The node stores what others send, but its own requests fail."""


class QuorumCost(Struct, frozen=True):
    """What a fault costs a quorum, as `--dry-run` counts it."""

    loses: QuorumLoss
    from_amount: float = 0.0
    """A weaker fault costs nothing."""


class FaultKind(Struct, frozen=True, kw_only=True):
    """All that is known of one kind of fault, apart from its effects."""

    name: str
    layer: FaultLayer
    target: FaultTarget
    ends: FaultEnd = FaultEnd.TIMER
    amount: FaultAmount | None = None
    parts: tuple[str, ...] = ()
    """What `--part` may choose, with the default first."""
    about: str
    """What it does, in the imperative: for help, the console and the manual."""
    details: str = ""
    """A further paragraph of its help."""
    question: str
    """The console's confirmation. `{0}` is the target, and `{1}` the amount or the other side."""
    result: str = ""
    """What the console says afterwards. `{heal}` is the key that heals."""
    examples: tuple[str, str]
    """The arguments of two commands, for its help."""
    cost: QuorumCost | None = None
    loses_data: bool = False
    """Whether a copy of some key is destroyed for good."""
    explains: tuple[tuple[str, str], ...] = ()
    """The findings of `diagnose` that it causes, each as a rule and its variant."""
    not_in_scenarios: str = ""
    """Why a scenario cannot have it. Empty if it can."""

    @property
    def is_inside(self) -> bool:
        """Whether the node itself carries it out, on a `SetFault`."""
        return self.layer not in (FaultLayer.PROCESS, FaultLayer.FILES)

    @property
    def has_duration(self) -> bool:
        """Whether it lasts for a time that the user may choose, and can be healed."""
        return self.ends not in (FaultEnd.START, FaultEnd.REPAIR)


_REQUEST_MS = config.Settings().deadline_ms
_REPLICA = QuorumCost(QuorumLoss.REPLICA)
_EVERY_MESSAGE = QuorumCost(QuorumLoss.LINK, from_amount=1)
_MESSAGES = FaultAmount(
    unit=AmountUnit.SHARE, most="100%", about="the share of its messages", example="30%"
)
_ENDED = (("restart loop", ""), ("crash", ""), ("member down", ""))
_NO_DYNAMODB = "only DynamoDB clients notice it, and a scenario has none"

_ROWS = (
    FaultKind(
        name=KILL,
        layer=FaultLayer.PROCESS,
        target=FaultTarget.PROCESSES_OR_RACK,
        ends=FaultEnd.HEAL,
        about="Kill nodes (SIGKILL). They stay down until the fault is healed.",
        question="Kill {0} (SIGKILL). It stops at once and stays down until you heal it.",
        result="{0} was killed; {heal} heals",
        examples=("n3", "n3 n4 --for 30s"),
        cost=_REPLICA,
        explains=_ENDED,
    ),
    FaultKind(
        name=STOP,
        layer=FaultLayer.PROCESS,
        target=FaultTarget.PROCESSES,
        ends=FaultEnd.HEAL,
        about="Stop nodes gracefully (SIGTERM). They stay down until the fault is healed.",
        question="Stop {0} (SIGTERM). It keeps all acknowledged writes and stays down until you "
        "heal it.",
        result="{0} was stopped; {heal} heals",
        examples=("n3", "n3 --for 30s"),
        cost=_REPLICA,
        explains=_ENDED,
    ),
    FaultKind(
        name=PAUSE,
        layer=FaultLayer.PROCESS,
        target=FaultTarget.PROCESSES,
        ends=FaultEnd.RESUME,
        about="Pause nodes (SIGSTOP). Their connections stay open, and nothing answers.",
        question="Pause {0} (SIGSTOP). Its process remains, but answers nothing.",
        result="{0} is paused; {heal} heals",
        examples=("n3 --for 5s", "n3 --dry-run"),
        cost=_REPLICA,
        explains=(("member down", ""), ("stalled process", "paused")),
    ),
    FaultKind(
        name=WIPE,
        layer=FaultLayer.PROCESS,
        target=FaultTarget.PROCESSES,
        ends=FaultEnd.HEAL,
        about="Kill nodes and delete their data. They start empty when the fault is healed.",
        question="Kill {0} and DELETE ITS DATA DIRECTORY.",
        result="{0} was killed, and its data is gone; {heal} starts it empty",
        examples=("n2 --dry-run", "n2 --yes"),
        cost=_REPLICA,
        loses_data=True,
        explains=_ENDED,
    ),
    FaultKind(
        name=RESTART,
        layer=FaultLayer.PROCESS,
        target=FaultTarget.NODE,
        ends=FaultEnd.START,
        about="Restart a node, or start it if it is down.",
        question="Stop {0} and start it again.",
        result="{0} runs again",
        examples=("n3", "n3 --dry-run"),
        cost=_REPLICA,
    ),
    FaultKind(
        name=PARTITION,
        layer=FaultLayer.NETWORK,
        target=FaultTarget.SIDES,
        about="Partition the network between two groups of nodes. Clients still reach both groups.",
        question="Cut the network between {0} and {1}.",
        result="{0} is cut off from {1}; {heal} heals",
        examples=("n1,n2 n3,n4,n5 --for 20s", "n1 n2 --one-way"),
        cost=QuorumCost(QuorumLoss.LINK),
        explains=(("network partition", ""), ("bad link", "dead")),
    ),
    FaultKind(
        name=DELAY,
        layer=FaultLayer.NETWORK,
        target=FaultTarget.LINK,
        amount=FaultAmount(
            unit=AmountUnit.TIME,
            most=f"{config.FAULT_DELAY_MS_MAX // 1000}s",
            about="how much later",
            example="100ms",
            jitter=True,
        ),
        about="Delay the messages that a node sends. Their order is kept.",
        question="Delay every message that {0} sends by {1}.",
        examples=("n3 100ms", "'n1>n2' 100ms --jitter 20ms"),
        cost=QuorumCost(QuorumLoss.LINK, from_amount=_REQUEST_MS),
        explains=(("bad link", "delay"),),
    ),
    FaultKind(
        name=DROP,
        layer=FaultLayer.NETWORK,
        target=FaultTarget.LINK,
        amount=_MESSAGES,
        about="Drop a share of the messages that a node sends.",
        question="Drop {1} of the messages that {0} sends.",
        examples=("n3 30%", "'n1>n2' 0.5 --for 10s"),
        cost=_EVERY_MESSAGE,
        explains=(("bad link", "loss"), ("bad link", "dead")),
    ),
    FaultKind(
        name=DUPLICATE,
        layer=FaultLayer.NETWORK,
        target=FaultTarget.LINK,
        amount=_MESSAGES,
        about="Send a share of a node's messages twice. Forwarded writes are not affected.",
        question="Send {1} of the messages of {0} twice.",
        examples=("n3 30%", "'n1>n2' 30%"),
    ),
    FaultKind(
        name=REORDER,
        layer=FaultLayer.NETWORK,
        target=FaultTarget.LINK,
        amount=_MESSAGES,
        about="Deliver a share of a node's messages out of order.",
        question="Deliver {1} of the messages of {0} after later ones.",
        examples=("n3 30%", "'n1>n2' 30%"),
        explains=(("bad link", "delay"),),
    ),
    FaultKind(
        name=CORRUPT,
        layer=FaultLayer.NETWORK,
        target=FaultTarget.LINK,
        amount=_MESSAGES,
        about="Corrupt a share of a node's messages. The receivers drop and count them.",
        question="Damage {1} of the messages that {0} sends.",
        examples=("n3 1%", "'n1>n2' 1%"),
        cost=_EVERY_MESSAGE,
        explains=(("bad link", "loss"), ("bad link", "dead")),
    ),
    FaultKind(
        name=SLOW_DISK,
        layer=FaultLayer.COMMITS,
        target=FaultTarget.NODE,
        amount=FaultAmount(
            unit=AmountUnit.TIME,
            most=f"{config.FAULT_DISK_MS_MAX // 1000}s",
            about="how much longer",
            example="1s",
        ),
        about="Slow down every disk commit of a node.",
        question="Make each commit of {0} take {1} longer.",
        examples=("n3 200ms", "n3 200ms --for 1m"),
        cost=QuorumCost(QuorumLoss.REPLICA, from_amount=_REQUEST_MS),
        explains=(("slow disk", ""),),
    ),
    FaultKind(
        name=NEARLY_FULL_DISK,
        layer=FaultLayer.NODE,
        target=FaultTarget.NODES,
        about="Simulate a nearly full disk. The node refuses new data, but serves reads and deletes.",
        question="Make {0} refuse new data, as on a nearly full disk.",
        examples=("n3", "n1,n2,n3 --for 1m --yes"),
        cost=_REPLICA,
        explains=(("full disk", ""),),
    ),
    FaultKind(
        name=FULL_DISK,
        layer=FaultLayer.COMMITS,
        target=FaultTarget.NODE,
        ends=FaultEnd.TIMER_OR_EXIT,
        about="Simulate a full disk. The next write stops the node.",
        question="Fail the next write of {0} as on a full disk. The node then stops.",
        examples=("n3", "n3 --for 1m"),
        cost=_REPLICA,
        explains=_ENDED,
    ),
    FaultKind(
        name=FAIL_FSYNC,
        layer=FaultLayer.COMMITS,
        target=FaultTarget.NODE,
        ends=FaultEnd.TIMER_OR_EXIT,
        about="Make the next fsync of a node fail, which stops the node.",
        question="Fail the next fsync of {0}. The node then stops.",
        examples=("n3", "n3 --dry-run"),
        cost=_REPLICA,
        explains=_ENDED,
    ),
    FaultKind(
        name=BITROT,
        layer=FaultLayer.FILES,
        target=FaultTarget.NODE,
        ends=FaultEnd.REPAIR,
        parts=("value", "key", "page"),
        about="Damage a node's table file: flip a bit in a value or a key, or zero half a page.",
        details="The node then scrubs its disk, and repairs the damage from the other replicas.",
        question="DAMAGE THE TABLE FILE of {0}. It repairs itself from the other replicas.",
        result="the table of {0} was damaged",
        examples=("n2 --dry-run", "n2 --part page --yes"),
        loses_data=True,
    ),
    FaultKind(
        name=SKEW,
        layer=FaultLayer.NODE,
        target=FaultTarget.NODE,
        amount=FaultAmount(
            unit=AmountUnit.OFFSET,
            most=f"{config.FAULT_SKEW_MS_MAX // 86_400_000}d",
            about="how far ahead, or with a minus behind",
            example="5s",
        ),
        about="Set the wall clock of a node forward (5s) or back (-5s).",
        question="Shift the clock of {0} by {1}.",
        examples=("n3 5s", "n3 -- -5s"),
        cost=QuorumCost(QuorumLoss.COORDINATOR, from_amount=config.CLOCK_AHEAD_MAX_MS + 1),
        explains=(
            ("failed check", "clock skew"),
            ("logged error", "clock_ahead"),
            ("logged error", "clock_behind"),
        ),
    ),
    FaultKind(
        name=LOSE_WRITES,
        layer=FaultLayer.NODE,
        target=FaultTarget.NODE,
        ends=FaultEnd.REPAIR,
        about="Make a node miss writes, for Merkle repair to find.",
        details="This writes 1,000 test keys to one partition, and the node misses three. With "
        "--keys it misses N test keys across its partitions. No hint is kept. The keys have a "
        "random prefix and expire after 10 to 20 minutes. No other key is touched.",
        question="Write test keys that expire, and make {0} miss writes without a hint.",
        result="{0} was made to miss writes; see Merkle repair",
        examples=("n2", "n2 --keys 100000 --dry-run"),
    ),
    FaultKind(
        name=LAG,
        layer=FaultLayer.TABLES,
        target=FaultTarget.NODES,
        amount=FaultAmount(
            unit=AmountUnit.TIME,
            most=f"{config.FAULT_FOR_MS_MAX // 3_600_000}h",
            about="how stale",
            example="2s",
        ),
        about="Make DynamoDB reads without ConsistentRead stale.",
        question="Make the copies of {0} stale by {1} for DynamoDB clients.",
        examples=("n1 2s", "n1,n2,n3 500ms --for 1m"),
        not_in_scenarios=_NO_DYNAMODB,
    ),
    FaultKind(
        name=THROTTLE,
        layer=FaultLayer.TABLES,
        target=FaultTarget.NODES,
        amount=FaultAmount(
            unit=AmountUnit.RATE,
            most=f"{config.FAULT_ITEMS_PER_S_MAX:,}/s",
            about="items a second",
            example="20",
        ),
        about="Limit how many DynamoDB items per second a node accepts.",
        question="Let {0} admit only {1} items of DynamoDB clients a second.",
        examples=("n1 20", "n1,n2,n3 5 --for 1m"),
        not_in_scenarios=_NO_DYNAMODB,
    ),
)
FAULT_KINDS = {row.name: row for row in _ROWS}
"""In the order of help, the console's form and the manual. A newer node may report a kind that is not here."""


def kinds_in(*layers: FaultLayer) -> tuple[str, ...]:
    """The names of the kinds that break one of these layers."""
    return tuple(row.name for row in _ROWS if row.layer in layers)


LINKS = kinds_in(FaultLayer.NETWORK)
