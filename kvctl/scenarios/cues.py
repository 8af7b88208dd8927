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
CAPTION_CELLS_MAX = 78
LOOK_S, READ_CELLS_PER_S = 1.0, 22
"""A viewer needs a look at the picture, and the time to read."""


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
    """The least time for which the picture stands once it is up to date."""
    leads: bool = False
    """Whether the script goes on while the caption is read. The caption must stay true meanwhile."""
    still: bool = False
    """Whether a pipe gets its frame."""
    last: bool = False

    @property
    def reading_s(self) -> float:
        """The least time for which the caption stands."""
        return LOOK_S + len(self.caption) / READ_CELLS_PER_S if self.caption else 0.0

    @property
    def line(self) -> str:
        """As the script prints it."""
        return MARK + msgspec.json.encode(self).decode()


def cue_in(line: str) -> Cue | None:
    """The cue in a line of the script. None for other output."""
    return msgspec.json.decode(line[len(MARK) :], type=Cue) if line.startswith(MARK) else None
