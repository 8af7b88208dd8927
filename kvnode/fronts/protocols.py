"""What all protocols declare, as the shell and the simulator hand it to the core and the guard.

Promises: a node has all of it, also where a port is disabled: other nodes' clients need it there.
Never: names a single command.
"""

from __future__ import annotations

from kvnode.auth.roles import DYNAMODB, MEMCACHED, REDIS, SENTINEL, Action, Role
from kvnode.core.functions.registry import Functions
from kvnode.fronts.common.desk import Desk
from kvnode.fronts.dynamodb.connection import HttpDesk
from kvnode.fronts.dynamodb.items import change as dynamodb_functions
from kvnode.fronts.dynamodb.operations import OPERATIONS
from kvnode.fronts.dynamodb.service import TableService
from kvnode.fronts.memcached import functions as memcached_functions
from kvnode.fronts.memcached import guarded as memcached_roles
from kvnode.fronts.redis import guarded as redis_roles
from kvnode.fronts.redis.functions import declared as redis_functions
from kvnode.fronts.redis.sentinel import commands as sentinel_roles

FUNCTIONS = Functions(
    redis_functions.DECLARED, memcached_functions.DECLARED, dynamodb_functions.DECLARED
)
SERVICES = (TableService,)
DESKS: dict[str, type[Desk]] = {
    "redis": Desk,
    "memcached": Desk,
    "dynamodb": HttpDesk,
    "sentinel": Desk,
}
"""By the protocol of a port."""
COMMAND_ROLES: dict[Action, Role] = {
    **{(REDIS, name): role for name, role in redis_roles.COMMAND_ROLES.items()},
    **{(MEMCACHED, name): role for name, role in memcached_roles.COMMAND_ROLES.items()},
    **{(DYNAMODB, name): row.role for name, row in OPERATIONS.items()},
    **{(SENTINEL, name): role for name, role in sentinel_roles.COMMAND_ROLES.items()},
}
