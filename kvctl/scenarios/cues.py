"""What the script of the film and the console that shows it say to each other.

The script prints a cue as one line, and waits for one line on its stdin. It does nothing meanwhile, and
only the script ends its faults. So a console that holds back its reply pauses the film and the faults.
"""

from __future__ import annotations

import msgspec
from msgspec import Struct

MARK = "cue: "
WATCHED, UNWATCHED = "watched", "unwatched"
"""The replies. If nobody watches, the script slows nothing down."""


class Cue(Struct, frozen=True, kw_only=True):
    """One shot of the film."""

    scene: str
    caption: str
    command: str = ""
    """The command that has led to it."""
    screen: str = "overview"
    """As typed after a colon."""
    action: str = ""
    """An action of that screen, as its key would run it."""
    awaits: str = ""
    """A pattern that the screen has once it is up to date."""
    seconds: float = 0.0
    """How long a viewer gets for it."""
    still: bool = False
    """Whether a pipe gets its frame."""
    last: bool = False

    @property
    def line(self) -> str:
        """As the script prints it."""
        return MARK + msgspec.json.encode(self).decode()


def cue_in(line: str) -> Cue | None:
    """The cue in a line of the script. None for other output."""
    return msgspec.json.decode(line[len(MARK) :], type=Cue) if line.startswith(MARK) else None
