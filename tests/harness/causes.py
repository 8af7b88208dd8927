"""A failure of any declared cause."""

from string import Formatter

from kvnode.protocol import causes  # noqa: F401 -- it fills the register
from kvnode.protocol.failures import CAUSES

SAMPLES = {"type": "sorted set", "node": "n1", "key": "cart"}


def fields_of(template):
    return {name for _, name, _, _ in Formatter().parse(template) if name}


def sample_of(name):
    cause = CAUSES[name]
    return cause(
        **{field: SAMPLES.get(field, 7) for field in fields_of(cause.sentence + cause.hint)}
    )
