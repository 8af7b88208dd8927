"""The table of Redis commands: for each its arguments, its keys, who may send it, and its code.

Promises: the figures are those of Redis 7.2, because client libraries route and check by them. A
command is declared here alone: the arity of its function, and whether that needs a round of consensus,
follow from its row. Never: imports the code that it names, so that kvctl can read it cheaply.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from types import ModuleType
from typing import Any, NamedTuple


class Handler(Enum):
    """How the code of a command is called. The value lists the owners of such code."""

    FUNCTION = "builtin strings bits expiry keys hashes lists sets zsets"
    """A `Function` of one key, in `functions/`. A command with several keys adds up its replies."""
    PAGED = "dumps streams"
    """The same, but it always runs where the pages of large collections can be read and written."""
    GROUP = "xgroup xinfo pending"
    """The same as `PAGED`, with the client's name for the key as its first argument."""
    SEVERAL = "combining moves"
    """A function of several keys, in `functions/`."""
    KEYED = "keyed"
    """Makes a request on keys from the words behind the command's first."""
    BLOCKING = "blocking xread"
    """Parses a command that may wait."""
    STATELESS = "answers commands pubsub"
    """Makes a request from the arguments."""
    DATABASE = "databases scans"
    """Makes a request from the arguments and the connection's database."""
    CONNECTION = "connection"
    """A method of `RedisConnection`."""
    SCRIPT = "scripts"
    """A method of `ScriptCache`."""
    SUBSCRIPTION = "subscriptions"
    """A method of `pubsub.Subscriptions`."""
    NODE = "about"
    """The node answers it about itself."""
    HELP = "-"
    """Nothing but its subcommands, or their list."""


ON_KEYS = (Handler.FUNCTION, Handler.PAGED, Handler.GROUP, Handler.SEVERAL, Handler.KEYED)
"""`keyed.py` makes the requests of these."""
XREAD_OPTIONS = {b"COUNT": 2, b"BLOCK": 2, b"GROUP": 3, b"NOACK": 1}
"""How many words each has."""
_HANDLERS = {owner: handler for handler in Handler for owner in handler.value.split()}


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
    scope: str
    """Its rule in `scopes.py`; a dash if no scoped identity may send it."""
    owner: str
    """The module or object that has its code."""
    code: str
    """The name of its code there."""
    handler: Handler
    group: str
    summary: str
    numkeys: int = 0
    """Where a number stands that says how many further keys follow it; 0 without one."""

    def counts(self, command: Sequence[bytes]) -> bool:
        """Whether a command has the right number of words."""
        return len(command) == self.arity or len(command) >= -self.arity > 0

    @property
    def title(self) -> str:
        """Its name as the manual writes it."""
        return self.name.upper().replace("|", " ")

    @property
    def has_keys(self) -> bool:
        """Whether the command can name keys."""
        return bool(self.first) or "movablekeys" in self.flags

    def keys(self, command: Sequence[bytes]) -> list[bytes]:
        """The keys in a command."""
        if self.owner == "xread":
            at = 1
            while at < len(command) and (word := command[at].upper()) != b"STREAMS":
                at += XREAD_OPTIONS.get(word, 1)
            streams = command[at + 1 :]
            return list(streams[: len(streams) // 2])
        end = self.last + 1 if self.last >= 0 else len(command) + self.last + 1
        keys = list(command[self.first : end : self.step]) if self.first else []
        if self.numkeys and (count := command[self.numkeys]).isdigit() and len(count) < 10:
            keys += command[self.numkeys + 1 : self.numkeys + 1 + int(count)]
        return keys


TABLE = """
string
get          2 readonly,fast 1  1 1 read  db builtin.get         The value of a key
set         -3 write         1  1 1 write db strings.set_value   Sets a value, with conditions and a time to live
setnx        3 write,fast    1  1 1 write db strings.setnx       Sets a value where there is none
setex        4 write         1  1 1 write db strings.setex       Sets a value that lives for some seconds
psetex       4 write         1  1 1 write db strings.psetex      Sets a value that lives for some milliseconds
getset       3 write,fast    1  1 1 write db strings.getset      Sets a value and returns the old one
getdel       2 write,fast    1  1 1 write db strings.getdel      Deletes a value and returns it
getex       -2 write,fast    1  1 1 write db strings.getex       Returns a value and changes its time to live
mget        -2 readonly,fast 1 -1 1 read  db keyed.mget          The values of several keys
mset        -3 write         1 -1 2 write db keyed.mset          Sets several keys at once
msetnx      -3 write         1 -1 2 write db keyed.msetnx        Sets several keys if none has a value
append       3 write,fast    1  1 1 write db strings.append      Adds to the end of a value
strlen       2 readonly,fast 1  1 1 read  db strings.strlen      The length of a value
getrange     4 readonly      1  1 1 read  db strings.getrange    A part of a value
substr       4 readonly      1  1 1 read  db strings.getrange    A part of a value
setrange     4 write         1  1 1 write db strings.setrange    Overwrites a part of a value
incr         2 write,fast    1  1 1 write db strings.incr        Adds one
decr         2 write,fast    1  1 1 write db strings.decr        Subtracts one
incrby       3 write,fast    1  1 1 write db strings.incrby      Adds a number
decrby       3 write,fast    1  1 1 write db strings.decrby      Subtracts a number
incrbyfloat  3 write,fast    1  1 1 write db strings.incrbyfloat Adds a number with a fraction
lcs         -3 readonly      1  2 1 read  db keyed.compare       What two values have in common

bitmap
setbit       4 write         1 1 1 write db bits.setbit      Sets a bit and returns the old one
getbit       3 readonly,fast 1 1 1 read  db bits.getbit      One bit of a value
bitcount    -2 readonly      1 1 1 read  db bits.bitcount    Counts the bits that are set
bitpos      -3 readonly      1 1 1 read  db bits.bitpos      Finds the first bit that is 0 or 1
bitfield    -2 write         1 1 1 write db bits.bitfield    Reads and changes integers of any width in a value
bitfield_ro -2 readonly,fast 1 1 1 read  db bits.bitfield_ro Reads integers of any width in a value

generic
del             -2 write         1 -1 1 write db   builtin.delete     Deletes keys
unlink          -2 write,fast    1 -1 1 write db   builtin.delete     Deletes keys
exists          -2 readonly,fast 1 -1 1 read  db   keys.exists        Counts the keys that have a value
touch           -2 readonly,fast 1 -1 1 read  db   keys.exists        Counts the keys that have a value
type             2 readonly,fast 1  1 1 read  db   keys.type_of       The type of a value
rename           3 write         1  2 1 write db   moves.rename       Moves a value to another key
renamenx         3 write,fast    1  2 1 write db   moves.renamenx     Moves a value to a key that has none
copy            -3 write         1  2 1 write copy connection._copy   Copies a value to another key
move             3 write,fast    1  1 1 write move connection._move   Moves a value to another database
dump             2 readonly      1  1 1 read  db   dumps.dump         A value in Redis' own format
restore         -4 write         1  1 1 write db   dumps.restore      Sets a key to what DUMP has given
randomkey        1 readonly      0  0 0 read  db   scans.randomkey    Some key
keys             2 readonly      0  0 0 read  db   scans.keys         All keys that match a pattern
scan            -2 readonly      0  0 0 read  db   scans.scan         The keys, page by page
expire          -3 write,fast    1  1 1 write db   expiry.expire      Sets a time to live in seconds
pexpire         -3 write,fast    1  1 1 write db   expiry.pexpire     Sets a time to live in milliseconds
expireat        -3 write,fast    1  1 1 write db   expiry.expireat    Sets when a value ends, in seconds
pexpireat       -3 write,fast    1  1 1 write db   expiry.pexpireat   Sets when a value ends, in milliseconds
ttl              2 readonly,fast 1  1 1 read  db   expiry.ttl         How many seconds a value has left
pttl             2 readonly,fast 1  1 1 read  db   expiry.pttl        How many milliseconds a value has left
expiretime       2 readonly,fast 1  1 1 read  db   expiry.expiretime  When a value ends, in seconds
pexpiretime      2 readonly,fast 1  1 1 read  db   expiry.pexpiretime When a value ends, in milliseconds
persist          2 write,fast    1  1 1 write db   expiry.persist     Removes a time to live
wait             3 -             0  0 0 read  any  about.tell         How many copies have the writes of this connection
object          -2 -             0  0 0 read  -    -                  What Redis would tell about a value
object|encoding  3 readonly      2  2 1 read  db   keyed.describe     How Redis would store a value
object|freq      3 readonly      2  2 1 read  db   keyed.describe     An error, because no frequency is kept
object|idletime  3 readonly      2  2 1 read  db   keyed.describe     Always 0
object|refcount  3 readonly      2  2 1 read  db   keyed.describe     Always 1

hash
hset         -4 write,fast      1 1 1 write db hashes.hset         Sets fields
hmset        -4 write,fast      1 1 1 write db hashes.hmset        Sets fields
hsetnx        4 write,fast      1 1 1 write db hashes.hsetnx       Sets a field that is not there
hget          3 readonly,fast   1 1 1 read  db hashes.hget         The value of a field
hmget        -3 readonly,fast   1 1 1 read  db hashes.hmget        The values of several fields
hgetall       2 readonly        1 1 1 read  db hashes.hgetall      All fields and values
hkeys         2 readonly        1 1 1 read  db hashes.hkeys        All fields
hvals         2 readonly        1 1 1 read  db hashes.hvals        All values
hlen          2 readonly,fast   1 1 1 read  db hashes.hlen         How many fields there are
hexists       3 readonly,fast   1 1 1 read  db hashes.hexists      Whether there is a field
hstrlen       3 readonly,fast   1 1 1 read  db hashes.hstrlen      The length of the value of a field
hdel         -3 write,fast      1 1 1 write db hashes.hdel         Deletes fields
hincrby       4 write,fast      1 1 1 write db hashes.hincrby      Adds a number to a field
hincrbyfloat  4 write,fast      1 1 1 write db hashes.hincrbyfloat Adds a number with a fraction to a field
hscan        -3 readonly        1 1 1 read  db hashes.hscan        The fields that match a pattern
hrandfield   -2 readonly,random 1 1 1 read  db hashes.hrandfield   Some fields at random

list
lpush      -3 write,fast            1  1 1 write db lists.lpush     Adds elements at the head
rpush      -3 write,fast            1  1 1 write db lists.rpush     Adds elements at the tail
lpushx     -3 write,fast            1  1 1 write db lists.lpushx    Adds elements at the head of a list that exists
rpushx     -3 write,fast            1  1 1 write db lists.rpushx    Adds elements at the tail of a list that exists
lpop       -2 write,fast            1  1 1 write db lists.lpop      Takes elements from the head
rpop       -2 write,fast            1  1 1 write db lists.rpop      Takes elements from the tail
llen        2 readonly,fast         1  1 1 read  db lists.llen      How many elements there are
lindex      3 readonly              1  1 1 read  db lists.lindex    The element at an index
lrange      4 readonly              1  1 1 read  db lists.lrange    The elements between two indexes
lpos       -3 readonly              1  1 1 read  db lists.lpos      Where an element is
lset        4 write                 1  1 1 write db lists.lset      Replaces the element at an index
linsert     5 write                 1  1 1 write db lists.linsert   Adds an element beside another
ltrim       4 write                 1  1 1 write db lists.ltrim     Keeps the elements between two indexes
lrem        4 write                 1  1 1 write db lists.lrem      Removes elements that are equal to one
lmove       5 write                 1  2 1 write db combining.lmove Moves an element from one list to another
rpoplpush   3 write                 1  2 1 write db combining.lmove Moves the tail of one list to the head of another
lmpop      -4 write,keys@1          0  0 0 write db combining.lmpop Takes elements from the first list that has any
blpop      -3 write,blocking        1 -2 1 write db blocking.parse  Waits for an element, and takes it from the head
brpop      -3 write,blocking        1 -2 1 write db blocking.parse  Waits for an element, and takes it from the tail
blmove      6 write,blocking        1  2 1 write db blocking.parse  Waits for an element, and moves it to another list
brpoplpush  4 write,blocking        1  2 1 write db blocking.parse  Waits for a tail, and moves it to the head of another list
blmpop     -5 write,blocking,keys@2 0  0 0 write db blocking.parse  Waits for elements in any of several lists, and takes some

set
sadd        -3 write,fast        1  1 1 write db sets.sadd             Adds members
srem        -3 write,fast        1  1 1 write db sets.srem             Removes members
scard        2 readonly,fast     1  1 1 read  db sets.scard            How many members there are
smembers     2 readonly          1  1 1 read  db sets.smembers         All members
sismember    3 readonly,fast     1  1 1 read  db sets.sismember        Whether something is a member
smismember  -3 readonly,fast     1  1 1 read  db sets.smismember       Whether several things are members
sscan       -3 readonly          1  1 1 read  db sets.sscan            The members that match a pattern
spop        -2 write,fast,random 1  1 1 write db sets.spop             Takes members at random
srandmember -2 readonly,random   1  1 1 read  db sets.srandmember      Some members at random
smove        4 write,fast        1  2 1 write db combining.smove       Moves a member from one set to another
sunion      -2 readonly          1 -1 1 read  db combining.sunion      The members of any of the sets
sinter      -2 readonly          1 -1 1 read  db combining.sinter      The members of all of the sets
sdiff       -2 readonly          1 -1 1 read  db combining.sdiff       The members of the first set alone
sintercard  -3 readonly,keys@1   0  0 0 read  db combining.sintercard  How many members all of the sets have
sunionstore -3 write             1 -1 1 write db combining.sunionstore Stores the members of any of the sets
sinterstore -3 write             1 -1 1 write db combining.sinterstore Stores the members of all of the sets
sdiffstore  -3 write             1 -1 1 write db combining.sdiffstore  Stores the members of the first set alone

sorted-set
zadd             -4 write,fast            1  1 1 write db zsets.zadd             Adds members, or changes their scores
zincrby           4 write,fast            1  1 1 write db zsets.zincrby          Adds a number to a score
zrem             -3 write,fast            1  1 1 write db zsets.zrem             Removes members
zcard             2 readonly,fast         1  1 1 read  db zsets.zcard            How many members there are
zscore            3 readonly,fast         1  1 1 read  db zsets.zscore           The score of a member
zmscore          -3 readonly,fast         1  1 1 read  db zsets.zmscore          The scores of several members
zrank            -3 readonly,fast         1  1 1 read  db zsets.zrank            The rank of a member, from the lowest
zrevrank         -3 readonly,fast         1  1 1 read  db zsets.zrevrank         The rank of a member, from the highest
zcount            4 readonly,fast         1  1 1 read  db zsets.zcount           How many members are between two scores
zlexcount         4 readonly,fast         1  1 1 read  db zsets.zlexcount        How many members are between two texts
zrange           -4 readonly              1  1 1 read  db zsets.zrange           The members between two ranks, scores or texts
zrevrange        -4 readonly              1  1 1 read  db zsets.zrevrange        The members between two ranks, from the highest
zrangebyscore    -4 readonly              1  1 1 read  db zsets.zrangebyscore    The members between two scores
zrevrangebyscore -4 readonly              1  1 1 read  db zsets.zrevrangebyscore The members between two scores, from the highest
zrangebylex      -4 readonly              1  1 1 read  db zsets.zrangebylex      The members between two texts
zrevrangebylex   -4 readonly              1  1 1 read  db zsets.zrevrangebylex   The members between two texts, from the highest
zrangestore      -5 write                 1  2 1 write db combining.zrangestore  Stores a range of members
zremrangebyrank   4 write                 1  1 1 write db zsets.zremrangebyrank  Removes the members between two ranks
zremrangebyscore  4 write                 1  1 1 write db zsets.zremrangebyscore Removes the members between two scores
zremrangebylex    4 write                 1  1 1 write db zsets.zremrangebylex   Removes the members between two texts
zpopmin          -2 write,fast            1  1 1 write db zsets.zpopmin          Takes the lowest members
zpopmax          -2 write,fast            1  1 1 write db zsets.zpopmax          Takes the highest members
zmpop            -4 write,keys@1          0  0 0 write db combining.zmpop        Takes members from the first set that has any
bzpopmin         -3 write,blocking,fast   1 -2 1 write db blocking.parse         Waits for a member, and takes the lowest
bzpopmax         -3 write,blocking,fast   1 -2 1 write db blocking.parse         Waits for a member, and takes the highest
bzmpop           -5 write,blocking,keys@2 0  0 0 write db blocking.parse         Waits for members in several sets, and takes some
zscan            -3 readonly              1  1 1 read  db zsets.zscan            The members that match a pattern
zrandmember      -2 readonly,random       1  1 1 read  db zsets.zrandmember      Some members at random
zunion           -3 readonly,keys@1       0  0 0 read  db combining.zunion       The members of any of the sets
zinter           -3 readonly,keys@1       0  0 0 read  db combining.zinter       The members of all of the sets
zdiff            -3 readonly,keys@1       0  0 0 read  db combining.zdiff        The members of the first set alone
zintercard       -3 readonly,keys@1       0  0 0 read  db combining.zintercard   How many members all of the sets have
zunionstore      -4 write,keys@2          1  1 1 write db combining.zunionstore  Stores the members of any of the sets
zinterstore      -4 write,keys@2          1  1 1 write db combining.zinterstore  Stores the members of all of the sets
zdiffstore       -4 write,keys@2          1  1 1 write db combining.zdiffstore   Stores the members of the first set alone

stream
xadd      -5 write,fast                    1 1 1 write db streams.xadd      Adds an entry
xtrim     -4 write                         1 1 1 write db streams.xtrim     Removes the oldest entries
xdel      -3 write,fast                    1 1 1 write db streams.xdel      Removes entries by their ids
xlen       2 readonly,fast                 1 1 1 read  db streams.xlen      How many entries there are
xrange    -4 readonly                      1 1 1 read  db streams.xrange    The entries between two ids
xrevrange -4 readonly                      1 1 1 read  db streams.xrevrange The entries between two ids, from the newest
xread     -4 readonly,blocking,movablekeys 0 0 0 read  db xread.StreamRead  Reads or awaits the entries after given ids
xsetid    -3 write,fast                    1 1 1 write db streams.xsetid    Sets the last id and the counters

stream
xreadgroup            -7 write,blocking,movablekeys 0 0 0 write db xread.GroupRead Reads or awaits entries for a consumer of a group
xack                  -4 write,fast 1 1 1 write db pending.xack          Acknowledges pending entries
xpending              -3 readonly   1 1 1 read  db pending.xpending      The entries that were delivered and not acknowledged
xclaim                -6 write,fast 1 1 1 write db pending.xclaim        Gives pending entries to another consumer
xautoclaim            -6 write,fast 1 1 1 write db pending.xautoclaim    Finds idle pending entries, and claims them
xgroup                -2 -          0 0 0 read  -  -                     The consumer groups of a stream
xgroup|create         -5 write      2 2 1 write db xgroup.create         Creates a group
xgroup|setid          -5 write      2 2 1 write db xgroup.setid          Sets the last delivered id of a group
xgroup|destroy         4 write      2 2 1 write db xgroup.destroy        Removes a group
xgroup|createconsumer  5 write      2 2 1 write db xgroup.createconsumer Creates a consumer
xgroup|delconsumer     5 write      2 2 1 write db xgroup.delconsumer    Removes a consumer and its pending entries
xinfo                 -2 -          0 0 0 read  -  -                     Facts about a stream
xinfo|stream          -3 readonly   2 2 1 read  db xinfo.stream          The length, ids and counters of a stream
xinfo|groups           3 readonly   2 2 1 read  db xinfo.groups          The groups of a stream
xinfo|consumers        4 readonly   2 2 1 read  db xinfo.consumers       The consumers of a group

scripting
eval           -3 keys@2          0 0 0 write db  scripts.by_source       Runs a Lua script
evalsha        -3 keys@2          0 0 0 write db  scripts.by_sha          Runs a script that this node knows
eval_ro        -3 readonly,keys@2 0 0 0 read  db  scripts.by_source_ro    Runs a Lua script that may only read
evalsha_ro     -3 readonly,keys@2 0 0 0 read  db  scripts.by_sha_ro       Runs a known script that may only read
script         -2 -               0 0 0 read  -   -                       The scripts that this node knows
script|load     3 -               0 0 0 read  any scripts.load            Compiles a script, and tells its SHA-1
script|exists  -3 -               0 0 0 read  any scripts.exists          Whether this node knows some scripts
script|flush   -2 -               0 0 0 admin -   scripts.flush           Makes this node forget all scripts
script|kill     2 -               0 0 0 admin -   scripts.kill            An error, because a script ends by its limit of time
function       -2 -               0 0 0 read  -   -                       Functions of users, of which there are none
function|flush -2 write           0 0 0 admin -   answers.flush_functions Deletes all of none
function|list  -2 -               0 0 0 read  any answers.list_functions  An empty list

pubsub
publish               3 pubsub,fast 0  0 0 write channel  pubsub.publish        Sends a message to the subscribers of a channel
subscribe            -2 pubsub      0  0 0 read  channels subscriptions.request Listens to channels
unsubscribe          -1 pubsub      0  0 0 read  any      subscriptions.request Stops listening to channels
psubscribe           -2 pubsub      0  0 0 read  channels subscriptions.request Listens to the channels that match patterns
punsubscribe         -1 pubsub      0  0 0 read  any      subscriptions.request Stops listening to patterns
spublish              3 pubsub,fast 1  1 1 write channel  pubsub.spublish       Sends a message to the subscribers of a shard channel
ssubscribe           -2 pubsub      1 -1 1 read  channels subscriptions.request Listens to shard channels
sunsubscribe         -1 pubsub      1 -1 1 read  any      subscriptions.request Stops listening to shard channels
pubsub               -2 -           0  0 0 read  -        -                     The subscriptions of the cluster
pubsub|channels      -2 pubsub      0  0 0 read  channel  pubsub.channels       The channels that have subscribers
pubsub|numsub        -2 pubsub      0  0 0 read  channels pubsub.numsub         How many subscribers some channels have
pubsub|numpat         2 pubsub      0  0 0 read  -        pubsub.numpat         How many patterns have subscribers
pubsub|shardchannels -2 pubsub      0  0 0 read  channel  pubsub.shardchannels  The shard channels that have subscribers
pubsub|shardnumsub   -2 pubsub      0  0 0 read  channels pubsub.shardnumsub    How many subscribers some shard channels have

transactions
multi    1 fast 0  0 0 read any connection._multi   Begins a transaction
exec     1 -    0  0 0 read any connection._exec    Carries out a transaction
discard  1 fast 0  0 0 read any connection._discard Drops a transaction
watch   -2 fast 1 -1 1 read db  connection._watch   Makes the next transaction depend on a key
unwatch  1 fast 0  0 0 read any connection._unwatch Forgets all watched keys

connection
ping            -1 fast  0 0 0 read  any    answers.ping            Answers PONG, or the argument
echo             2 fast  0 0 0 read  any    answers.echo            Answers the argument
quit            -1 fast  0 0 0 read  any    connection._quit        Closes the connection
reset            1 fast  0 0 0 read  any    connection._reset       Makes the connection as if it were new
hello           -1 fast  0 0 0 read  any    connection._hello       Chooses the version of the protocol
auth            -2 fast  0 0 0 read  any    connection._auth        Logs in, on a node with keys
select           2 fast  0 0 0 read  select connection._select      Chooses a database, from 0 to 15
client          -2 -     0 0 0 read  -      about.tell              What the node knows of its clients
client|id        2 -     0 0 0 read  any    connection._own_id      The number of this connection
client|getname   2 -     0 0 0 read  any    connection._own_name    The name of this connection
client|setname   3 -     0 0 0 read  any    connection._set_name    Names this connection
client|setinfo   4 -     0 0 0 read  any    connection._set_library Tells which library the client uses
client|list     -2 admin 0 0 0 admin -      about.tell              All connections of this node
client|info      2 -     0 0 0 read  any    about.tell              This connection
client|kill     -3 admin 0 0 0 admin -      about.tell              Closes connections
client|no-evict  3 admin 0 0 0 read  any    answers.on_or_off       Accepted, and changes nothing
client|no-touch  3 -     0 0 0 read  any    answers.on_or_off       Accepted, and changes nothing
client|reply     3 -     0 0 0 read  any    connection._reply       Turns replies on or off
client|tracking -3 -     0 0 0 read  any    connection._tracking    Accepts OFF only
client|getredir  2 -     0 0 0 read  any    answers.no_redirect     Always -1, because nothing is tracked

server
dbsize            1 readonly,fast 0 0 0 read  db   scans.dbsize              How many keys there are
time              1 fast          0 0 0 read  any  about.tell                The time of day of the node
role              1 fast          0 0 0 read  any  answers.role              Always master, because every node takes writes
info             -1 -             0 0 0 read  info connection._info          Facts about the node
flushdb          -1 write         0 0 0 admin db   databases.flushdb         Deletes the keys of this database, if that is allowed
flushall         -1 write         0 0 0 admin -    databases.flushall        Deletes all keys, where the operator allows it
debug            -2 admin         0 0 0 admin -    about.tell                For tests, on nodes that allow faults
memory           -2 -             0 0 0 read  -    -                         What values take
memory|usage     -3 readonly      2 2 1 read  db   databases.memory_usage    The bytes of a key and its value
slowlog          -2 -             0 0 0 read  -    about.tell                This node's slow requests
slowlog|get      -2 admin         0 0 0 admin -    about.tell                The newest entries: 10, a count, or -1 for all
slowlog|len       2 admin         0 0 0 admin -    about.tell                The number of entries
slowlog|reset     2 admin         0 0 0 admin -    about.tell                Removes all entries
config           -2 -             0 0 0 read  -    about.tell                The settings that tools ask for
config|get       -3 admin         0 0 0 read  any  connection._settings      Settings that match a pattern
config|set       -4 admin         0 0 0 admin -    connection._keep_settings Accepts only what is set already
config|resetstat  2 admin         0 0 0 admin -    about.tell                Sets the counters of INFO to 0
command          -1 -             0 0 0 read  any  commands.info             The commands, as client libraries read them
command|count     2 -             0 0 0 read  any  commands.count            How many commands there are
command|docs     -2 -             0 0 0 read  any  commands.docs             What commands do
command|info     -2 -             0 0 0 read  any  commands.info             Arguments and keys of commands
command|list     -2 -             0 0 0 read  any  commands.names            The names of all commands
command|getkeys  -3 -             0 0 0 read  any  commands.getkeys          The keys in a command

cluster
cluster                 -2 -    0 0 0 read -   about.tell            Which node has which keys
cluster|slots            2 -    0 0 0 read any connection._slots     Owners of each range of slots
cluster|shards           2 -    0 0 0 read any connection._shards    Owners of each range of slots, with more about them
cluster|nodes            2 -    0 0 0 read any about.tell            All nodes, a line for each
cluster|info             2 -    0 0 0 read any about.tell            The state of the cluster
cluster|keyslot          3 -    0 0 0 read any answers.keyslot       The slot of a key
cluster|myid             2 -    0 0 0 read any about.tell            The name of this node
cluster|countkeysinslot  3 -    0 0 0 read db  scans.count_in_slot   How many keys a slot has
readonly                 1 fast 0 0 0 read any connection._readonly  Answers reads here, whichever node is the better one
readwrite                1 fast 0 0 0 read any connection._readwrite Takes READONLY back
asking                   1 fast 0 0 0 read any answers.asking        Accepted, and changes nothing

kv
kv.mode     -1 fast     0 0 0 read any connection._mode   The mode of this connection, or another one
kv.order    -1 fast     0 0 0 read any connection._order  Whether commands on different keys keep their order
kv.explain   2 readonly 1 1 1 read db  databases.explain  Where a key lives, and what each owner holds of it
kv.story     1 -        0 0 0 read any about.tell         How the last command of this connection went
kv.siblings  2 readonly 1 1 1 read db  databases.siblings All values that concurrent writes left under a key
"""  # noqa: E501
"""A paragraph for each group. A row has the name, arity, flags, first key, last key, step, role, scope,
code, and what it does. `keys@2` stands for the flag `movablekeys`, with the place of the number of keys."""


def _spec(group: str, line: str) -> Spec:
    name, arity, flags, first, last, step, role, scope, path, summary = line.split(maxsplit=9)
    owner, _, code = path.partition(".")
    flags, _, numkeys = flags.replace("keys@", "movablekeys@").partition("@")
    return Spec(
        name=name,
        arity=int(arity),
        flags=() if flags == "-" else tuple(flags.split(",")),
        first=int(first),
        last=int(last),
        step=int(step),
        role=role,
        scope=scope,
        owner=owner,
        code=code,
        handler=_HANDLERS[owner],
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
    f"{name}|help": _spec(TOP[name].group, f"{name}|help 2 - 0 0 0 read - - These lines")
    for name in PARENTS
}


def code_in(*modules: ModuleType) -> dict[str, Any]:
    """Command -> its code, for the rows that name one of these modules."""
    owners = {module.__name__.rpartition(".")[2]: module for module in modules}
    return {
        name: getattr(owners[spec.owner], spec.code)
        for name, spec in SPECS.items()
        if spec.owner in owners
    }
