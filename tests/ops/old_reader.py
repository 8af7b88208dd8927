"""A program for release 0.6.0: what its own code makes of today's failures, and how it sends them on.

Reads `{cause: [reply, error of a command]}` from stdin, and prints the findings for each, all as msgpack.
"""

import ast
import importlib
import re
import sys
from pathlib import Path
from types import SimpleNamespace

import msgspec

import kvnode
from kvctl.client import elements, errors, requests
from kvctl.operate import copying, parts
from kvnode.core.functions import content, packing
from kvnode.core.ranges import majority
from kvnode.fronts.common import desk, oversized, pipeline
from kvnode.fronts.dynamodb import failures
from kvnode.fronts.redis import blocking
from kvnode.protocol import replication, topology
from kvnode.protocol.requests import Failed

SOURCE = Path(kvnode.__file__).parent


def pattern_of(expression, module):
    """What a text in the source can become. The module's constants are filled in."""
    if isinstance(expression, ast.Constant):
        return re.escape(expression.value)
    if isinstance(expression, ast.JoinedStr):
        return "".join(pattern_of(part, module) for part in expression.values)
    name = ast.unparse(expression.value)
    constant = getattr(importlib.import_module(module), name, None) if name.isupper() else None
    return re.escape(constant) if isinstance(constant, str) else ".+"


def sentences():
    """Each text of a node that has three words of its own, or more."""
    for file in (
        *SOURCE.glob("[cfp]*/**/*.py"),
        SOURCE / "shell/joining.py",
        SOURCE / "shell/lua/interpreter.py",
    ):
        module = ".".join(file.relative_to(SOURCE.parent).with_suffix("").parts)
        for each in ast.walk(ast.parse(file.read_text())):
            if isinstance(each, ast.JoinedStr) or isinstance(getattr(each, "value", None), str):
                pattern = pattern_of(each, module)
                if len(re.findall("[a-z]+", pattern)) >= 3 and "\n" not in pattern:
                    yield pattern


def is_of_old_node(packed):
    try:
        elements.reply_in(elements.Written(0, 0, 0, 0, 0, 0, {}, reply=packed), int)
    except errors.Invalid as error:
        return error.message == elements.OLD_NODE
    return False


def decisions(failed, packed):
    """Those that 0.6.0 makes by a part of a sentence."""
    error, problem = errors.error_of(failed), packing.unpack_reply(packed)
    for_redis = desk.problem_of(failed, reads=False)
    made = {
        "pop again": blocking.was_held_up(for_redis),
        "conflicting": failures.error_of(failed).name == failures.CONFLICTING,
        "convert": for_redis.text.startswith(pipeline.NEEDS_CONVERSION),
        "no room": pipeline._lacks_room(for_redis),
        "unread": for_redis.unread,
        "oversized": oversized._refuses(problem),
        "use pages": content.wants_pages(problem),
        "read in parts": parts.is_no_single_value(error)
        and requests.has_value(SimpleNamespace(outcome=error)),
        "smaller parts": parts.TOO_MUCH_AT_ONCE in problem.text,
        "one value": copying._is_refused_by_cache(error),
        "old node": is_of_old_node(packed),
    }
    return [name for name, is_made in made.items() if is_made]


def main():
    own, found = re.compile("|".join(sorted(set(sentences())))), {}
    for cause, (reply, packed) in msgspec.msgpack.decode(sys.stdin.buffer.read()).items():
        failed = msgspec.msgpack.decode(reply, type=Failed)
        found[cause] = {
            "is own": bool(own.fullmatch(failed.message) or own.fullmatch(f"ERR {failed.message}")),
            "decisions": decisions(failed, packed),
            "reply": msgspec.msgpack.encode(failed),
            "problem": packing.pack_reply(packing.unpack_reply(packed)),
        }
    constants = vars(replication) | vars(topology) | vars(majority)
    found["refusals"] = {name: code for name, code in constants.items() if isinstance(code, str)}
    sys.stdout.buffer.write(msgspec.msgpack.encode(found))


if __name__ == "__main__":
    main()
