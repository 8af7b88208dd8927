"""The states of the player, and the events that lead from one to another. Pure.

    state      the story   the picture   the player
    PLAYING    runs        moves         gives each caption its time
    SKIPPING   runs        moves         gives this caption no more time
    PAUSED     rests       stands        waits for space or enter
    AT_STEP    rests       moves         waits for enter, because of `--step`
    FROZEN     rests       stands        is paused at such a step
    ENDED      is over     moves         shows the last caption, and all keys work
    TAKEN      is over     moves         is an ordinary console

Promises: an event that `TRANSITIONS` does not list for a state leaves that state as it is.
"""

from __future__ import annotations

from enum import Enum, auto


class PlayState(Enum):
    """What the player is doing."""

    PLAYING = auto()
    SKIPPING = auto()
    PAUSED = auto()
    AT_STEP = auto()
    FROZEN = auto()
    ENDED = auto()
    TAKEN = auto()

    @property
    def holds_picture(self) -> bool:
        """Whether the screen stands still."""
        return self in (PlayState.PAUSED, PlayState.FROZEN)

    @property
    def holds_story(self) -> bool:
        """Whether the story and its background clients rest."""
        return self.holds_picture or self is PlayState.AT_STEP

    @property
    def has_controls(self) -> bool:
        """Whether the keys of the console work."""
        return self in (PlayState.ENDED, PlayState.TAKEN)


class PlayEvent(Enum):
    """What the viewer or the story has done."""

    SPACE = auto()
    SKIP = auto()
    """Enter, without `--step`."""
    NEXT = auto()
    """Enter, with `--step`."""
    NEW_CAPTION = auto()
    STEP_SHOWN = auto()
    """With `--step`, a step is on the screen."""
    LAST_CUE = auto()
    INPUT = auto()
    """A key or a click that goes to the console."""


TRANSITIONS = {
    PlayState.PLAYING: {
        PlayEvent.SPACE: PlayState.PAUSED,
        PlayEvent.SKIP: PlayState.SKIPPING,
        PlayEvent.STEP_SHOWN: PlayState.AT_STEP,
        PlayEvent.LAST_CUE: PlayState.ENDED,
    },
    PlayState.SKIPPING: {
        PlayEvent.SPACE: PlayState.PAUSED,
        PlayEvent.NEW_CAPTION: PlayState.PLAYING,
        PlayEvent.LAST_CUE: PlayState.ENDED,
    },
    PlayState.PAUSED: {
        PlayEvent.SPACE: PlayState.PLAYING,
        PlayEvent.SKIP: PlayState.SKIPPING,
        PlayEvent.NEXT: PlayState.PLAYING,
        PlayEvent.STEP_SHOWN: PlayState.FROZEN,
        PlayEvent.LAST_CUE: PlayState.ENDED,
    },
    PlayState.AT_STEP: {PlayEvent.SPACE: PlayState.FROZEN, PlayEvent.NEXT: PlayState.PLAYING},
    PlayState.FROZEN: {PlayEvent.SPACE: PlayState.AT_STEP, PlayEvent.NEXT: PlayState.PLAYING},
    PlayState.ENDED: {PlayEvent.INPUT: PlayState.TAKEN},
    PlayState.TAKEN: {},
}


def state_after(state: PlayState, event: PlayEvent) -> PlayState:
    """The state that an event leads to."""
    return TRANSITIONS[state].get(event, state)
