"""Tests of datagram encryption, authentication and replay protection."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from distinv.errors import BadDatagram, ConfigError
from distinv.wire.seal import (
    _SUBKEYS_KEPT,
    KEY_BYTES,
    KeySeal,
    PlainSeal,
    ReplayWindow,
    Seal,
)

KEY = bytes(range(KEY_BYTES))
HEADER = b"header"
BODY = b"body"
SEALS: list[Seal] = [PlainSeal(), KeySeal(KEY)]
each_seal = pytest.mark.parametrize("seal", SEALS, ids=["plain", "key"])


@each_seal
def test_seal_round_trips(seal: Seal) -> None:
    sealed = seal.seal(7, 1, HEADER, BODY)
    assert len(sealed) == len(BODY) + seal.overhead_bytes
    assert seal.open_untrusted(7, 1, HEADER, sealed) == BODY
    assert len(seal.fingerprint) == 4


@each_seal
def test_seal_detects_any_flipped_bit(seal: Seal) -> None:
    sealed = seal.seal(7, 1, HEADER, BODY)
    for bit in range(len(sealed) * 8):
        damaged = bytearray(sealed)
        damaged[bit // 8] ^= 1 << bit % 8
        with pytest.raises(BadDatagram):
            seal.open_untrusted(7, 1, HEADER, bytes(damaged))


@each_seal
def test_seal_authenticates_the_header(seal: Seal) -> None:
    sealed = seal.seal(7, 1, HEADER, BODY)
    with pytest.raises(BadDatagram):
        seal.open_untrusted(7, 1, b"headex", sealed)


@each_seal
@pytest.mark.parametrize("length", range(20))
def test_seal_rejects_too_short_input(seal: Seal, length: int) -> None:
    with pytest.raises(BadDatagram):
        seal.open_untrusted(7, 1, HEADER, bytes(length))


def test_key_seal_authenticates_boot_and_counter() -> None:
    seal = KeySeal(KEY)
    sealed = seal.seal(7, 1, HEADER, BODY)
    for boot, counter in ((8, 1), (7, 2)):
        with pytest.raises(BadDatagram):
            seal.open_untrusted(boot, counter, HEADER, sealed)
    assert BODY not in sealed


def test_key_seal_rejects_data_under_another_key() -> None:
    ours, theirs = KeySeal(KEY), KeySeal(bytes(KEY_BYTES))
    assert ours.fingerprint != theirs.fingerprint
    with pytest.raises(BadDatagram):
        theirs.open_untrusted(7, 1, HEADER, ours.seal(7, 1, HEADER, BODY))


def test_key_must_be_32_bytes_long() -> None:
    with pytest.raises(ConfigError, match="not 5"):
        KeySeal(b"short")


def test_sealed_bytes_do_not_change_between_versions() -> None:
    assert KeySeal(KEY).seal(7, 1, HEADER, BODY).hex() == SEALED_ONCE
    assert KeySeal(KEY).fingerprint.hex() == FINGERPRINT_ONCE


SEALED_ONCE = "2a78a7d339827dd495148c7b81aab7ca9ecfd496"
FINGERPRINT_ONCE = "f9ca58c4"


def test_forged_boot_ids_do_not_enter_subkey_cache() -> None:
    seal = KeySeal(KEY)
    sealed = seal.seal(7, 1, HEADER, BODY)
    for boot in range(100, 200):
        with pytest.raises(BadDatagram):
            seal.open_untrusted(boot, 1, HEADER, sealed)
    assert list(seal._subkeys) == [7]


def test_subkey_cache_is_bounded_and_rederives_evicted_keys() -> None:
    seal = KeySeal(KEY)
    first = seal.seal(1, 1, HEADER, BODY)
    for boot in range(2, _SUBKEYS_KEPT + 2):
        seal.seal(boot, 1, HEADER, BODY)
    assert list(seal._subkeys) == list(range(2, _SUBKEYS_KEPT + 2))
    assert seal.open_untrusted(1, 1, HEADER, first) == BODY
    assert len(seal._subkeys) == _SUBKEYS_KEPT
    assert 1 in seal._subkeys


# --- the replay window ------------------------------------------------------------------------


@given(st.lists(st.integers(1, 60), max_size=80), st.integers(0, 20))
def test_replay_window_matches_reference_model(counters: list[int], floor: int) -> None:
    width = 16
    window = ReplayWindow(width, floor)
    seen: set[int] = set()
    highest = floor
    for counter in counters:
        expected = counter > floor and counter not in seen and counter > highest - width
        assert window.accept(counter) is expected
        if expected:
            seen.add(counter)
            highest = max(highest, counter)


def test_replay_window_is_bounded_for_any_jump() -> None:
    window = ReplayWindow(1_024)
    assert window.accept((1 << 64) - 1)
    assert not window.accept((1 << 64) - 1)
    assert window.accept((1 << 64) - 1_024)
    assert not window.accept((1 << 64) - 1_025)
    assert window._seen.bit_length() <= 1_024
