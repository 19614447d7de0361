"""Tests of the per-key rate limiter."""

from distinv._util.throttle import Throttle


def test_throttle_allows_each_key_once_per_interval() -> None:
    throttle = Throttle(100, 2)
    assert [throttle.allows(7, now) for now in (0, 99, 100, 150, 200)] == [
        True,
        False,
        True,
        False,
        True,
    ]


def test_throttle_rejects_new_keys_when_full() -> None:
    throttle = Throttle(100, 2)
    assert [throttle.allows(key, 0) for key in (7, 8, 9)] == [True, True, False]
    assert len(throttle) == 2
    assert throttle.allows(7, 100), "the interval of this known key has elapsed"
    assert throttle.allows(9, 100), "key 8 has expired and can be evicted"
    assert not throttle.allows(8, 100)
    assert len(throttle) == 2
