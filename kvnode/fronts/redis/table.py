"""The table of Redis commands: how many arguments each takes, where its keys are, who may send it,
and what handles it.

Promises: the figures are those of Redis 7.2, because client libraries route and check by them. A
command is declared here alone: the arity of its function, and whether that needs a round of consensus,
follow from its row. Never: says what a command does.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from kvnode.core.functions.content import Function, table


class Handler(Enum):
    """What makes the request of a command."""

    KEYS = "keys"
    """`keyed.py`, from the function of that name in `functions/`."""
    BLOCKING = "wait"
    """`blocking.py` and `xread.py`."""
    SCRIPT = "script"
    """`scripts/requests.py`."""
    SUBSCRIPTION = "listen"
    """`pubsub.py`."""
    CONNECTION = "own"
    """The table of the connection itself."""
    NODE = "node"
    """`about.py`."""
    HELP = "-"
    """Nothing but its subcommands, or their list."""


class Spec(NamedTuple):
    """One row of the table."""

    name: str
    """In lower case; a subcommand stands behind its command and a bar."""
    arity: int
    """How many words it has, with its name; negative for at least so many."""
    flags: tuple[str, ...]
    first: int
    """Where the first key is; 0 without keys."""
    last: int
    """Where the last one is; -1 for the end."""
    step: int
    role: str
    """The least one that may send it."""
    handler: Handler
    group: str
    summary: str
    numkeys: int = 0
    """Where a number stands that says how many further keys follow it; 0 without one."""

    def counts(self, command: Sequence[bytes]) -> bool:
        """Whether a command has the right number of words."""
        return len(command) == self.arity or len(command) >= -self.arity > 0

    @property
    def has_keys(self) -> bool:
        """Whether the command can name keys."""
        return bool(self.first) or "movablekeys" in self.flags

    def keys(self, command: Sequence[bytes]) -> list[bytes]:
        """The keys in a command."""
        if self.name == "xread":
            words = [*map(bytes.upper, command), b"STREAMS"]
            streams = command[words.index(b"STREAMS") + 1 :]
            return list(streams[: len(streams) // 2])
        end = self.last + 1 if self.last >= 0 else len(command) + self.last + 1
        keys = list(command[self.first : end : self.step]) if self.first else []
        if self.numkeys and (count := command[self.numkeys]).isdigit() and len(count) < 10:
            keys += command[self.numkeys + 1 : self.numkeys + 1 + int(count)]
        return keys


TABLE = """
string
get          2 readonly,fast 1  1 1 read  keys The value of a key
set         -3 write         1  1 1 write keys Sets a value, with conditions and a time to live
setnx        3 write,fast    1  1 1 write keys Sets a value where there is none
setex        4 write         1  1 1 write keys Sets a value that lives for some seconds
psetex       4 write         1  1 1 write keys Sets a value that lives for some milliseconds
getset       3 write,fast    1  1 1 write keys Sets a value and returns the old one
getdel       2 write,fast    1  1 1 write keys Deletes a value and returns it
getex       -2 write,fast    1  1 1 write keys Returns a value and changes its time to live
mget        -2 readonly,fast 1 -1 1 read  keys The values of several keys
mset        -3 write         1 -1 2 write keys Sets several keys at once
msetnx      -3 write         1 -1 2 write keys Sets several keys if none has a value
append       3 write,fast    1  1 1 write keys Adds to the end of a value
strlen       2 readonly,fast 1  1 1 read  keys The length of a value
getrange     4 readonly      1  1 1 read  keys A part of a value
substr       4 readonly      1  1 1 read  keys A part of a value
setrange     4 write         1  1 1 write keys Overwrites a part of a value
incr         2 write,fast    1  1 1 write keys Adds one
decr         2 write,fast    1  1 1 write keys Subtracts one
incrby       3 write,fast    1  1 1 write keys Adds a number
decrby       3 write,fast    1  1 1 write keys Subtracts a number
incrbyfloat  3 write,fast    1  1 1 write keys Adds a number with a fraction
lcs         -3 readonly      1  2 1 read  keys What two values have in common

bitmap
setbit       4 write         1  1 1 write keys Sets a bit and returns the old one
getbit       3 readonly,fast 1  1 1 read  keys One bit of a value
bitcount    -2 readonly      1  1 1 read  keys Counts the bits that are set
bitpos      -3 readonly      1  1 1 read  keys Finds the first bit that is 0 or 1
bitfield    -2 write         1  1 1 write keys Reads and changes integers of any width in a value
bitfield_ro -2 readonly,fast 1  1 1 read  keys Reads integers of any width in a value

generic
del             -2 write         1 -1 1 write keys Deletes keys
unlink          -2 write,fast    1 -1 1 write keys Deletes keys
exists          -2 readonly,fast 1 -1 1 read  keys Counts the keys that have a value
touch           -2 readonly,fast 1 -1 1 read  keys Counts the keys that have a value
type             2 readonly,fast 1  1 1 read  keys The type of a value
rename           3 write         1  2 1 write keys Moves a value to another key
renamenx         3 write,fast    1  2 1 write keys Moves a value to a key that has none
copy            -3 write         1  2 1 write own  Copies a value to another key
move             3 write,fast    1  1 1 write own  Moves a value to another database
randomkey        1 readonly      0  0 0 read  own  Some key
keys             2 readonly      0  0 0 read  own  All keys that match a pattern
scan            -2 readonly      0  0 0 read  own  The keys, page by page
expire          -3 write,fast    1  1 1 write keys Sets a time to live in seconds
pexpire         -3 write,fast    1  1 1 write keys Sets a time to live in milliseconds
expireat        -3 write,fast    1  1 1 write keys Sets when a value ends, in seconds
pexpireat       -3 write,fast    1  1 1 write keys Sets when a value ends, in milliseconds
ttl              2 readonly,fast 1  1 1 read  keys How many seconds a value has left
pttl             2 readonly,fast 1  1 1 read  keys How many milliseconds a value has left
expiretime       2 readonly,fast 1  1 1 read  keys When a value ends, in seconds
pexpiretime      2 readonly,fast 1  1 1 read  keys When a value ends, in milliseconds
persist          2 write,fast    1  1 1 write keys Removes a time to live
wait             3 -             0  0 0 read  node How many copies have the writes of this connection
object          -2 -             0  0 0 read  -    What Redis would tell about a value
object|encoding  3 readonly      2  2 1 read  keys How Redis would store a value
object|freq      3 readonly      2  2 1 read  keys An error, because no frequency is kept
object|idletime  3 readonly      2  2 1 read  keys Always 0
object|refcount  3 readonly      2  2 1 read  keys Always 1

hash
hset         -4 write,fast      1  1 1 write keys Sets fields
hmset        -4 write,fast      1  1 1 write keys Sets fields
hsetnx        4 write,fast      1  1 1 write keys Sets a field that is not there
hget          3 readonly,fast   1  1 1 read  keys The value of a field
hmget        -3 readonly,fast   1  1 1 read  keys The values of several fields
hgetall       2 readonly        1  1 1 read  keys All fields and values
hkeys         2 readonly        1  1 1 read  keys All fields
hvals         2 readonly        1  1 1 read  keys All values
hlen          2 readonly,fast   1  1 1 read  keys How many fields there are
hexists       3 readonly,fast   1  1 1 read  keys Whether there is a field
hstrlen       3 readonly,fast   1  1 1 read  keys The length of the value of a field
hdel         -3 write,fast      1  1 1 write keys Deletes fields
hincrby       4 write,fast      1  1 1 write keys Adds a number to a field
hincrbyfloat  4 write,fast      1  1 1 write keys Adds a number with a fraction to a field
hscan        -3 readonly        1  1 1 read  keys The fields that match a pattern
hrandfield   -2 readonly,random 1  1 1 read  keys Some fields at random

list
lpush      -3 write,fast      1  1 1 write keys Adds elements at the head
rpush      -3 write,fast      1  1 1 write keys Adds elements at the tail
lpushx     -3 write,fast      1  1 1 write keys Adds elements at the head of a list that exists
rpushx     -3 write,fast      1  1 1 write keys Adds elements at the tail of a list that exists
lpop       -2 write,fast      1  1 1 write keys Takes elements from the head
rpop       -2 write,fast      1  1 1 write keys Takes elements from the tail
llen        2 readonly,fast   1  1 1 read  keys How many elements there are
lindex      3 readonly        1  1 1 read  keys The element at an index
lrange      4 readonly        1  1 1 read  keys The elements between two indexes
lpos       -3 readonly        1  1 1 read  keys Where an element is
lset        4 write           1  1 1 write keys Replaces the element at an index
linsert     5 write           1  1 1 write keys Adds an element beside another
ltrim       4 write           1  1 1 write keys Keeps the elements between two indexes
lrem        4 write           1  1 1 write keys Removes elements that are equal to one
lmove       5 write           1  2 1 write keys Moves an element from one list to another
rpoplpush   3 write           1  2 1 write keys Moves the tail of one list to the head of another
lmpop      -4 write,keys@1    0  0 0 write keys Takes elements from the first list that has any
blpop      -3 write,blocking  1 -2 1 write wait Waits for an element, and takes it from the head
brpop      -3 write,blocking  1 -2 1 write wait Waits for an element, and takes it from the tail
blmove      6 write,blocking  1  2 1 write wait Waits for an element, and moves it to another list
brpoplpush  4 write,blocking  1  2 1 write wait Waits for a tail, and moves it to the head of another list
blmpop     -5 write,blocking,keys@2 0  0 0 write wait Waits for elements in any of several lists, and takes some

set
sadd        -3 write,fast      1  1 1 write keys Adds members
srem        -3 write,fast      1  1 1 write keys Removes members
scard        2 readonly,fast   1  1 1 read  keys How many members there are
smembers     2 readonly        1  1 1 read  keys All members
sismember    3 readonly,fast   1  1 1 read  keys Whether something is a member
smismember  -3 readonly,fast   1  1 1 read  keys Whether several things are members
sscan       -3 readonly        1  1 1 read  keys The members that match a pattern
spop        -2 write,fast,random 1  1 1 write keys Takes members at random
srandmember -2 readonly,random 1  1 1 read  keys Some members at random
smove        4 write,fast      1  2 1 write keys Moves a member from one set to another
sunion      -2 readonly        1 -1 1 read  keys The members of any of the sets
sinter      -2 readonly        1 -1 1 read  keys The members of all of the sets
sdiff       -2 readonly        1 -1 1 read  keys The members of the first set alone
sintercard  -3 readonly,keys@1 0  0 0 read  keys How many members all of the sets have
sunionstore -3 write           1 -1 1 write keys Stores the members of any of the sets
sinterstore -3 write           1 -1 1 write keys Stores the members of all of the sets
sdiffstore  -3 write           1 -1 1 write keys Stores the members of the first set alone

sorted-set
zadd             -4 write,fast      1  1 1 write keys Adds members, or changes their scores
zincrby           4 write,fast      1  1 1 write keys Adds a number to a score
zrem             -3 write,fast      1  1 1 write keys Removes members
zcard             2 readonly,fast   1  1 1 read  keys How many members there are
zscore            3 readonly,fast   1  1 1 read  keys The score of a member
zmscore          -3 readonly,fast   1  1 1 read  keys The scores of several members
zrank            -3 readonly,fast   1  1 1 read  keys The rank of a member, from the lowest
zrevrank         -3 readonly,fast   1  1 1 read  keys The rank of a member, from the highest
zcount            4 readonly,fast   1  1 1 read  keys How many members are between two scores
zlexcount         4 readonly,fast   1  1 1 read  keys How many members are between two texts
zrange           -4 readonly        1  1 1 read  keys The members between two ranks, scores or texts
zrevrange        -4 readonly        1  1 1 read  keys The members between two ranks, from the highest
zrangebyscore    -4 readonly        1  1 1 read  keys The members between two scores
zrevrangebyscore -4 readonly        1  1 1 read  keys The members between two scores, from the highest
zrangebylex      -4 readonly        1  1 1 read  keys The members between two texts
zrevrangebylex   -4 readonly        1  1 1 read  keys The members between two texts, from the highest
zrangestore      -5 write           1  2 1 write keys Stores a range of members
zremrangebyrank   4 write           1  1 1 write keys Removes the members between two ranks
zremrangebyscore  4 write           1  1 1 write keys Removes the members between two scores
zremrangebylex    4 write           1  1 1 write keys Removes the members between two texts
zpopmin          -2 write,fast      1  1 1 write keys Takes the lowest members
zpopmax          -2 write,fast      1  1 1 write keys Takes the highest members
zmpop            -4 write,keys@1    0  0 0 write keys Takes members from the first set that has any
bzpopmin         -3 write,blocking,fast 1 -2 1 write wait Waits for a member, and takes the lowest
bzpopmax         -3 write,blocking,fast 1 -2 1 write wait Waits for a member, and takes the highest
bzmpop           -5 write,blocking,keys@2 0  0 0 write wait Waits for members in several sets, and takes some
zscan            -3 readonly        1  1 1 read  keys The members that match a pattern
zrandmember      -2 readonly,random 1  1 1 read  keys Some members at random
zunion           -3 readonly,keys@1 0  0 0 read  keys The members of any of the sets
zinter           -3 readonly,keys@1 0  0 0 read  keys The members of all of the sets
zdiff            -3 readonly,keys@1 0  0 0 read  keys The members of the first set alone
zintercard       -3 readonly,keys@1 0  0 0 read  keys How many members all of the sets have
zunionstore      -4 write,keys@2    1  1 1 write keys Stores the members of any of the sets
zinterstore      -4 write,keys@2    1  1 1 write keys Stores the members of all of the sets
zdiffstore       -4 write,keys@2    1  1 1 write keys Stores the members of the first set alone

stream
xadd      -5 write,fast      1  1 1 write keys Adds an entry
xtrim     -4 write           1  1 1 write keys Removes the oldest entries
xdel      -3 write,fast      1  1 1 write keys Removes entries by their ids
xlen       2 readonly,fast   1  1 1 read  keys How many entries there are
xrange    -4 readonly        1  1 1 read  keys The entries between two ids
xrevrange -4 readonly        1  1 1 read  keys The entries between two ids, from the newest
xread     -4 readonly,blocking,movablekeys 0  0 0 read  wait Reads or awaits the entries after given ids

scripting
eval           -3 keys@2          0  0 0 write script Runs a Lua script
evalsha        -3 keys@2          0  0 0 write script Runs a script that this node knows
eval_ro        -3 readonly,keys@2 0  0 0 read  script Runs a Lua script that may only read
evalsha_ro     -3 readonly,keys@2 0  0 0 read  script Runs a known script that may only read
script         -2 -               0  0 0 read  -      The scripts that this node knows
script|load     3 -               0  0 0 read  script Compiles a script, and tells its SHA-1
script|exists  -3 -               0  0 0 read  script Whether this node knows some scripts
script|flush   -2 -               0  0 0 admin script Makes this node forget all scripts
script|kill     2 -               0  0 0 admin script An error, because a script ends by its limit of time
function       -2 -               0  0 0 read  -      Functions of users, of which there are none
function|flush -2 write           0  0 0 admin own    Deletes all of none
function|list  -2 -               0  0 0 read  own    An empty list

pubsub
publish               3 pubsub,fast 0  0 0 write own    Sends a message to the subscribers of a channel
subscribe            -2 pubsub      0  0 0 read  listen Listens to channels
unsubscribe          -1 pubsub      0  0 0 read  listen Stops listening to channels
psubscribe           -2 pubsub      0  0 0 read  listen Listens to the channels that match patterns
punsubscribe         -1 pubsub      0  0 0 read  listen Stops listening to patterns
spublish              3 pubsub,fast 1  1 1 write own    Sends a message to the subscribers of a shard channel
ssubscribe           -2 pubsub      1 -1 1 read  listen Listens to shard channels
sunsubscribe         -1 pubsub      1 -1 1 read  listen Stops listening to shard channels
pubsub               -2 -           0  0 0 read  -      The subscriptions of the cluster
pubsub|channels      -2 pubsub      0  0 0 read  own    The channels that have subscribers
pubsub|numsub        -2 pubsub      0  0 0 read  own    How many subscribers some channels have
pubsub|numpat         2 pubsub      0  0 0 read  own    How many patterns have subscribers
pubsub|shardchannels -2 pubsub      0  0 0 read  own    The shard channels that have subscribers
pubsub|shardnumsub   -2 pubsub      0  0 0 read  own    How many subscribers some shard channels have

transactions
multi    1 fast 0  0 0 read  own Begins a transaction
exec     1 -    0  0 0 read  own Carries out a transaction
discard  1 fast 0  0 0 read  own Drops a transaction
watch   -2 fast 1 -1 1 read  own Makes the next transaction depend on a key
unwatch  1 fast 0  0 0 read  own Forgets all watched keys

connection
ping            -1 fast  0  0 0 read  own  Answers PONG, or the argument
echo             2 fast  0  0 0 read  own  Answers the argument
quit            -1 fast  0  0 0 read  own  Closes the connection
reset            1 fast  0  0 0 read  own  Makes the connection as if it were new
hello           -1 fast  0  0 0 read  own  Chooses the version of the protocol
auth            -2 fast  0  0 0 read  own  Logs in, on a node with keys
select           2 fast  0  0 0 read  own  Chooses a database, from 0 to 15
client          -2 -     0  0 0 read  node What the node knows of its clients
client|id        2 -     0  0 0 read  own  The number of this connection
client|getname   2 -     0  0 0 read  own  The name of this connection
client|setname   3 -     0  0 0 read  own  Names this connection
client|setinfo   4 -     0  0 0 read  own  Tells which library the client uses
client|list     -2 admin 0  0 0 admin node All connections of this node
client|info      2 -     0  0 0 read  node This connection
client|kill     -3 admin 0  0 0 admin node Closes connections
client|no-evict  3 admin 0  0 0 read  own  Accepted, and changes nothing
client|no-touch  3 -     0  0 0 read  own  Accepted, and changes nothing
client|reply     3 -     0  0 0 read  own  Turns replies on or off
client|tracking -3 -     0  0 0 read  own  Accepts OFF only
client|getredir  2 -     0  0 0 read  own  Always -1, because nothing is tracked

server
dbsize            1 readonly,fast 0  0 0 read  own  How many keys there are
time              1 fast          0  0 0 read  node The time of day of the node
info             -1 -             0  0 0 read  own  Facts about the node
flushdb          -1 write         0  0 0 admin own  Deletes the keys of this database, if that is allowed
flushall         -1 write         0  0 0 admin own  Deletes all keys, where the operator allows it
debug            -2 admin         0  0 0 admin node For tests, on nodes that allow faults
memory           -2 -             0  0 0 read  -    What values take
memory|usage     -3 readonly      2  2 1 read  own  The bytes of a key and its value
slowlog          -2 -             0  0 0 read  node This node's slow requests
slowlog|get      -2 admin         0  0 0 admin node The newest entries: 10, a count, or -1 for all
slowlog|len       2 admin         0  0 0 admin node The number of entries
slowlog|reset     2 admin         0  0 0 admin node Removes all entries
config           -2 -             0  0 0 read  node The settings that tools ask for
config|get       -3 admin         0  0 0 read  own  Settings that match a pattern
config|set       -4 admin         0  0 0 admin own  Accepts only what is set already
config|resetstat  2 admin         0  0 0 admin node Sets the counters of INFO to 0
command          -1 -             0  0 0 read  own  The commands, as client libraries read them
command|count     2 -             0  0 0 read  own  How many commands there are
command|docs     -2 -             0  0 0 read  own  What commands do
command|info     -2 -             0  0 0 read  own  Arguments and keys of commands
command|list     -2 -             0  0 0 read  own  The names of all commands
command|getkeys  -3 -             0  0 0 read  own  The keys in a command

cluster
cluster                 -2 -    0  0 0 read  node Which node has which keys
cluster|slots            2 -    0  0 0 read  own  Owners of each range of slots
cluster|shards           2 -    0  0 0 read  own  Owners of each range of slots, with more about them
cluster|nodes            2 -    0  0 0 read  node All nodes, a line for each
cluster|info             2 -    0  0 0 read  node The state of the cluster
cluster|keyslot          3 -    0  0 0 read  own  The slot of a key
cluster|myid             2 -    0  0 0 read  node The name of this node
cluster|countkeysinslot  3 -    0  0 0 read  own  How many keys a slot has
readonly                 1 fast 0  0 0 read  own  Answers reads here, whichever node is the better one
readwrite                1 fast 0  0 0 read  own  Takes READONLY back
asking                   1 fast 0  0 0 read  own  Accepted, and changes nothing

kv
kv.mode     -1 fast     0  0 0 read  own  The mode of this connection, or another one
kv.order    -1 fast     0  0 0 read  own  Whether commands on different keys keep their order
kv.explain   2 readonly 1  1 1 read  own  Where a key lives, and what each owner holds of it
kv.story     1 -        0  0 0 read  node How the last command of this connection went
kv.siblings  2 readonly 1  1 1 read  own  All values that concurrent writes left under a key
"""
"""A paragraph for each group. A row has the name, arity, flags, first key, last key, step, role, handler,
and what it does. `keys@2` stands for the flag `movablekeys`, with the place of the number of keys."""


def _spec(group: str, line: str) -> Spec:
    name, arity, flags, first, last, step, role, handler, summary = line.split(maxsplit=8)
    flags, _, numkeys = flags.replace("keys@", "movablekeys@").partition("@")
    return Spec(
        name=name,
        arity=int(arity),
        flags=() if flags == "-" else tuple(flags.split(",")),
        first=int(first),
        last=int(last),
        step=int(step),
        role=role,
        handler=Handler(handler),
        group=group,
        summary=summary,
        numkeys=int(numkeys or 0),
    )


_GROUPS = map(str.splitlines, TABLE.strip().split("\n\n"))
SPECS = {line.split()[0]: _spec(group, line) for group, *lines in _GROUPS for line in lines}
TOP = {name: spec for name, spec in SPECS.items() if "|" not in name}
"""Without the subcommands."""
PARENTS = {name.partition("|")[0] for name in SPECS if "|" in name}
SPECS |= {
    f"{name}|help": _spec(TOP[name].group, f"{name}|help 2 - 0 0 0 read - These lines")
    for name in PARENTS
}


def commands(functions: Mapping[str, Function]) -> dict[bytes, Function]:
    """The functions of commands on one key, each in its frame, with arguments counted as their rows
    say. One with the flag `random` gets a seed before them.
    """
    rows = []
    for name, function in functions.items():
        spec = SPECS[name]
        least = abs(spec.arity) - 2 + ("random" in spec.flags)
        rows.append((name.upper().encode(), function, least, least if spec.arity > 0 else None))
    return table(*rows)
