"""What a story (the film, a demo, a lab or a scenario) and the console that plays it say to each other.

The story prints a cue as one line, and waits for a reply on its stdin. It does nothing meanwhile, and only
the story ends its faults. So a console that holds back its reply pauses the story and the faults. It
also says when a pause begins and ends, for the story's background clients.

A scenario runs by the clock. Its cues are `timed`: they get no reply, and nothing pauses it.
"""

from __future__ import annotations

import msgspec
from msgspec import Struct

from kvnode.config.tomlfile import nearest

MARK = "\x02cue: "
"""A cue can run an action of the console. No file can forge one, because a story prints no controls."""
WATCHED, UNWATCHED = "watched", "unwatched"
"""The replies. If nobody watches, the story slows nothing down."""
PAUSED, RESUMED = "paused", "resumed"
CAPTION_CELLS_MAX = 78
"""The width of a caption's line. The film has one line, and other stories have `CAPTION_ROWS`."""
CAPTION_ROWS = 3
LOOK_S, READ_CELLS_PER_S = 1.0, 22
"""A viewer needs a look at the picture, and the time to read."""
SCREENS = (
    "overview", "ring", "nodes", "hints", "repair", "faults", "events", "plots", "keys", "plan",
    "activity", "queues", "play", "gossip", "vnodes", "databases", "largest", "compare",
)  # fmt: skip
"""The screens that a file can open by their names alone."""
OUTPUT = "output"
"""The player's own screen, with the commands of a demo and what they printed."""


class Cue(Struct, frozen=True, kw_only=True):
    """One shot of a story."""

    scene: str
    caption: str
    claim: str = ""
    """What has just been checked."""
    holds: bool = True
    unshown_claims: tuple[tuple[str, bool], ...] = ()
    """What the film has checked since its last cue. Its console has no room for that, but a page has."""
    choices: tuple[str, ...] = ()
    """The possible answers, if the caption is a question."""
    answer: int | None = None
    """Which choice of the last question has come true. The claim has its text."""
    waiting: str = ""
    """For what the story waits now."""
    conceal: bool = False
    """Whether the screens leave out injected faults and the findings of the diagnosis."""
    command: str = ""
    """The command that has led to it."""
    output: tuple[tuple[str, str], ...] = ()
    """New lines for the screen `OUTPUT`, each with its tone."""
    screen: str = "overview"
    """A screen's name, perhaps with a filter, or `key KEY`."""
    action: str = ""
    """An action of that screen, as its key would run it."""
    awaits: str = ""
    """A pattern that the screen has once it is up to date."""
    seconds: float = 0.0
    """The least time for which the picture stands once it is up to date."""
    leads: bool = False
    """Whether the story goes on while the caption is read. The caption must stay true meanwhile."""
    still: bool = False
    """Whether a pipe gets its frame."""
    timed: bool = False
    """Whether it is shown at once, because the story does not wait."""
    last: bool = False

    def is_news_after(self, earlier: Cue) -> bool:
        """Whether it has something to read that the earlier cue had not."""
        return (
            self.caption != earlier.caption
            or self.claim not in ("", earlier.claim)
            or self.choices not in ((), earlier.choices)
        )

    @property
    def reading_s(self) -> float:
        """The least time for which the claim stands, or else the caption."""
        text = self.claim or " ".join((self.caption, *self.choices))
        return LOOK_S + len(text) / READ_CELLS_PER_S if text else 0.0

    @property
    def line(self) -> str:
        """As the story prints it."""
        return MARK + msgspec.json.encode(self).decode()


def cue_in(line: str) -> Cue | None:
    """The cue in a line of the story. None for other output."""
    return msgspec.json.decode(line[len(MARK) :], type=Cue) if line.startswith(MARK) else None


def screen_problem(screen: str) -> str:
    """Why a caption of a scenario cannot have this screen. Empty if it can."""
    name, _, key = screen.partition(" ")
    if name == "key":
        return "" if key.strip() else 'write the key too: "key k0"'
    if name not in SCREENS:
        return f"there is no screen `{name:.40}`: {nearest(name, (*SCREENS, 'key KEY'))}"
    return f"write `{name}` alone" if screen != name else ""
