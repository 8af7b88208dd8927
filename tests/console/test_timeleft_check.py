"""The console's checker lets one estimate in ten miss its bound, and no more."""

import pytest

from tests.harness.truth.timeleft import Shown, check_times


def course(wrong):
    """A repair of 120 s, of whose samples twenty are judged. So many of those are far off."""
    samples = [Shown(0, "", 1_000)]
    for number, at_s in enumerate(range(40, 60)):
        said_s = 1 if number < wrong else 120 - at_s
        samples.append(Shown(at_s, f"about {said_s}s left", 500))
    return samples


def test_one_estimate_in_ten_may_be_far_off():
    assert check_times(course(2), 120) == 20
    with pytest.raises(AssertionError, match="about 1s left"):
        check_times(course(3), 120)
