"""Every path through the table of attempts, and a session under every short order of answers."""

from itertools import product

import pytest
from msgspec.structs import replace

from kvctl.client import attempts
from kvctl.client.attempts import ENDED, QUEUED, TRANSITIONS, AttemptEvent, advance
from kvctl.client.errors import Conflict, KvError
from kvnode.protocol.messages import Condition, Error, Failed, Hello, Written
from kvnode.protocol.types import EVENTUAL, STRONG
from tests.harness.kvctl.sessions import put, session, start, welcome


def counted(event, latest, rival, unknown):
    """The same by counting: whether the latest attempt and a rival are at nodes, and any other may apply."""
    match event:
        case AttemptEvent.SEND:
            return True, rival, unknown
        case AttemptEvent.LATE:
            return False, latest or rival, unknown or (latest and rival)
        case AttemptEvent.REFUSED | AttemptEvent.UNKNOWN:
            return rival, False, unknown or event is AttemptEvent.UNKNOWN
        case AttemptEvent.RIVAL_REFUSED | AttemptEvent.RIVAL_UNKNOWN:
            return latest, False, unknown or event is AttemptEvent.RIVAL_UNKNOWN
        case AttemptEvent.SECOND_ROUND | AttemptEvent.RULED_OUT:
            return False, False, event is AttemptEvent.SECOND_ROUND
        case AttemptEvent.END:
            return False, False, unknown or latest or rival
    return latest, rival, unknown


def facts(state, in_doubt):
    return state in attempts.AT_NODE, state in attempts.WITH_RIVAL, in_doubt


def test_on_no_path_is_an_attempt_forgotten_or_doubted_without_a_reason():
    reached = [(QUEUED, False)]
    for state, in_doubt in reached:
        assert state is ENDED or AttemptEvent.END in TRANSITIONS[state]
        for event in TRANSITIONS[state]:
            following = advance(state, event, in_doubt=in_doubt)
            assert facts(*following) == counted(event, *facts(state, in_doubt)), (state, event)
            if following not in reached:
                reached.append(following)
    assert set(reached) == set(product(attempts.AttemptState, (False, True)))


@pytest.mark.parametrize("event", AttemptEvent)
def test_nothing_happens_to_a_request_that_has_ended(event):
    with pytest.raises(AssertionError, match="cannot happen in state ENDED"):
        advance(ENDED, event, in_doubt=False)


ERRORS = {
    "conflict": Error.CONFLICT,
    "final": Error.CONFLICT,
    "refused": Error.REFUSED,
    "overloaded": Error.OVERLOADED,
    "unsure": Error.INDETERMINATE,
}


class Play:
    """One conditional put, and nodes that answer as they are told."""

    def __init__(self, mode):
        self.session = session(met=1)
        self.ends = []
        self.open = []
        self.unknown = False
        self.ruled_out = False
        self.call = start(
            self.session, replace(put(self.session, mode), condition=Condition.ABSENT)
        )
        self.call.notify = self.ends.append
        self.collect()
        self.step("welcome", 0)

    @property
    def may_apply(self):
        return self.unknown or any(type(request) is not Hello for _, request in self.open)

    def collect(self, *, had_ended=False):
        for address, requests in self.session.take().items():
            for request in requests:
                if type(request) is not Hello:
                    assert not had_ended, "sent after its end"
                    assert request.retry or not self.may_apply, "it may be made twice"
                self.open.append((address, request))

    def choices(self):
        found = [("wait", 0.21), ("wait", 0.7)]
        greeted = [place for place, (_, request) in enumerate(self.open) if type(request) is Hello]
        if greeted:
            found += [("welcome", 0), ("lost", greeted[-1])]
        puts = [place for place in range(len(self.open)) if place not in greeted]
        return [*found, *product(("written", "lost", *ERRORS), puts)]

    def step(self, what, which):
        had_ended = bool(self.ends)
        if what == "wait":
            self.session.tick(self.session.now + which)
            self.session.hedge()
        elif what == "welcome":
            for address, hello in [each for each in self.open if type(each[1]) is Hello]:
                self.open.remove((address, hello))
                self.session.receive(address, [welcome(rid=hello.rid)])
            self.session.tick(self.session.now + 0.011)
        else:
            self.answer(what, *self.open.pop(which))
        self.collect(had_ended=had_ended)

    def answer(self, what, address, request):
        self.unknown |= what in ("lost", "unsure", "written") and type(request) is not Hello
        if what == "lost":
            self.session.lost(address)
        elif what == "written":
            self.session.receive(address, [Written(request.rid, 1, 2, 2, 5, 6, {})])
        else:
            self.ruled_out |= what == "final" and request.mode == STRONG
            maybe = request.retry or what == "unsure"
            failed = Failed(request.rid, 1, ERRORS[what], what, maybe_applied=maybe)
            self.session.receive(address, [replace(failed, final=what == "final")])


@pytest.mark.parametrize("mode", [STRONG, EVENTUAL])
def test_in_any_order_of_answers_a_write_ends_once_and_denies_no_attempt_that_may_apply(mode):
    paths = [()]
    for path in paths:
        play = Play(mode)
        for step in path:
            play.step(*step)
        if not play.ends and len(path) < 4:
            paths.extend((*path, step) for step in play.choices())
        for _ in range(3):
            play.step("wait", 3)
        assert len(play.ends) == 1 and not play.session.in_flight, path
        outcome = play.call.outcome
        if isinstance(outcome, Conflict) or (
            isinstance(outcome, KvError) and outcome.applied == "no"
        ):
            assert play.ruled_out or not play.may_apply, path
    assert len(paths) > 300
