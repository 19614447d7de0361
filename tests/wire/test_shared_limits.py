"""Tests of how a cluster's shared limits are encoded and compared."""

import copy
import math
import pickle

import pytest
from attrs import asdict, evolve, fields

from distinv.config import KEYS_KEPT_NOT_SET, NO_KEY_LIMIT, Limits, SharedLimits
from distinv.errors import ConfigError
from distinv.wire.shared_limits import (
    Limit,
    changed,
    differences,
    effective_limits,
    encode_limits,
    given_limits,
    named_limits,
    with_shared_limits,
)


def test_differing_limits_are_described_with_both_values() -> None:
    assert encode_limits(Limits()) == ()
    assert encode_limits(Limits(page_rows=5)) == (), "page_rows is not a shared limit"
    ours, theirs = (
        encode_limits(Limits(keys_max=5)),
        encode_limits(Limits(counts_max=7, keys_max=6)),
    )
    assert differences(ours, ours) == ""
    assert differences(ours, theirs) == (
        "keys_max is 5 here and 6 there, counts_max is 1000 here and 7 there"
    )
    assert differences((), (Limit(99, 3),)) == "limit 99 is not set here and 3 there"


def test_shared_limit_defaults_never_change() -> None:
    """Every release assumes these values for omitted limits, and numbers them in this order."""
    assert asdict(SharedLimits()) == {
        "lines_per_command": 5_000,
        "quantity_max": 10**12,
        "level_max": 2**63 - 1,
        "sku_chars": 128,
        "name_chars": 255,
        "reference_chars": 255,
        "note_chars": 2_000,
        "reason_chars": 64,
        "attributes_bytes": 16_384,
        "scale_max": 12,
        "batch_bytes": 1 << 20,
        "effects_bytes": 2 << 20,
        "key_chars": 128,
        "keys_max": NO_KEY_LIMIT,  # Before protocol 3, this means 1,000,000.
        "keys_kept_us": KEYS_KEPT_NOT_SET,  # Before protocol 10, this means seven days.
        "keys_forgotten": 1_024,
        "sessions_max": 10_000,
        "session_kept_us": 86_400_000_000,
        "session_window": 1_024,
        "session_results_bytes": 1 << 20,
        "locations_max": 10_000,
        "reservations_max": 100_000,
        "reservations_expired": 1_000,
        "reservation_ttl_us": 31_622_400_000_000,
        "counts_max": 1_000,
    }
    assert [field.name for field in fields(Limits) if field.repr][: len(fields(SharedLimits))] == [
        field.name for field in fields(SharedLimits)
    ]


def test_key_limit_is_encoded_as_earlier_releases_encode_it() -> None:
    """Otherwise, upgraded servers and the others would exclude each other."""
    assert encode_limits(Limits(keys_max=1_000_000)) == ()
    assert encode_limits(Limits(keys_max=math.inf)) == (Limit(13, 2**63 - 1),)


def test_explicit_limit_of_a_million_keys_is_logged_under_protocol_3() -> None:
    assert encode_limits(Limits(keys_max=1_000_000), 3) == (Limit(13, 1_000_000),)
    assert encode_limits(Limits(), 3) == ()


@pytest.mark.parametrize(
    "copied",
    [
        copy.deepcopy,
        lambda limits: pickle.loads(pickle.dumps(limits)),
        lambda limits: Limits(**asdict(limits)),
    ],
)
def test_given_limits_tell_an_omitted_limit_from_its_default(copied) -> None:
    for number, field in enumerate(fields(SharedLimits)):
        default = {field.name: field.default}
        for limits in Limits(**default), evolve(Limits(), **default):
            assert limits == Limits()
            assert given_limits(evolve(copied(limits), page_rows=5)) == ((number, field.default),)
    assert given_limits(evolve(copied(Limits(page_rows=5)), levels_cached=5)) == ()


def test_changed_limits_keep_the_others_and_omit_defaults() -> None:
    stored = encode_limits(Limits(keys_max=5, counts_max=7))
    after = changed(stored, named_limits({"counts_max": 1_000, "locations_max": math.inf}))
    assert after == encode_limits(Limits(keys_max=5, locations_max=math.inf))
    assert with_shared_limits(Limits(counts_max=7), after).counts_max == 1_000


@pytest.mark.parametrize(
    "values", [{"page_rows": 5}, *({"keys_max": each} for each in (0, "5", True, None, math.nan))]
)
def test_named_limits_reject_other_names_and_invalid_values(values) -> None:
    with pytest.raises(ConfigError, match=next(iter(values))):
        named_limits(values)


def test_named_limits_refuse_a_raise_that_would_have_no_effect() -> None:
    default = SharedLimits().note_chars
    assert named_limits({"note_chars": default})
    with pytest.raises(ConfigError, match=f"note_chars .* at most {default}, not {default + 1}"):
        named_limits({"note_chars": default + 1})


def test_effective_limits_ignore_a_stored_raise_that_has_no_effect() -> None:
    defaults = SharedLimits()
    stored = SharedLimits(
        note_chars=defaults.note_chars + 1, sku_chars=5, counts_max=defaults.counts_max + 1
    )
    expected = evolve(stored, note_chars=defaults.note_chars, keys_kept_us=604_800_000_000)
    assert effective_limits(stored, 9) == asdict(expected)
