"""Validation, formatting and encoding of a credential's claims."""

import time
from datetime import UTC, date, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from distinv.credentials import (
    CLAIMS_BYTES_MAX,
    RIGHTS,
    SETS,
    Claims,
    decode_claims,
    encode_claims,
    encode_revoked,
    make_claims,
    read_credential,
    revoked_names,
    write_credential,
)
from distinv.errors import ConfigError
from distinv.wire.keyring import make_credential


@pytest.mark.parametrize(
    ("may", "rights"),
    [
        ("sell,read", ("read", "sell")),
        (" Sell , ,READ ", ("read", "sell")),
        (["sell"], ("sell",)),
        ("till", ("read", "sell")),
        ("warehouse,sell", ("read", "sell", "receive", "count")),
    ],
)
def test_make_claims_parses_rights_and_sets(may: str | list[str], rights: tuple[str, ...]) -> None:
    claims = make_claims("till-7", may)
    assert claims.may_what == rights
    assert [right for right in RIGHTS if claims.may(right)] == list(rights)


def test_single_location_string_is_not_split_into_letters() -> None:
    assert make_claims("till-7", "till", locations="A1").locations == ("A1",)


def test_named_sets_of_rights_contain_only_known_rights() -> None:
    assert {right for rights in SETS.values() for right in rights} <= RIGHTS.keys()


@pytest.mark.parametrize(
    ("name", "may", "more", "words"),
    [
        ("", "till", {}, "printable text"),
        ("a\nb", "till", {}, "printable text"),
        ("x" * 41, "till", {}, "at most 40 bytes"),
        ("till-7", "sel", {}, "unknown right 'sel'; choose from read, sell"),
        ("till-7", "", {}, "at least one right is required"),
        ("till-7", "office", {"locations": ["a"]}, "items belong to no location"),
        ("till-7", "till", {"locations": [str(each) for each in range(17)]}, "at most 16"),
        ("till-7", "till", {"locations": ["x" * 200]}, "in 200 bytes"),
        ("till-7", "till", {"expires": "soon"}, "invalid expiry 'soon'"),
        ("till-7", "till", {"expires": ""}, "invalid expiry"),
        ("till-7", "till", {"expires": "2001-01-01"}, "is in the past"),
        ("till-7", "till", {"expires": "9999999999d"}, "invalid expiry"),
        ("till-7", "till", {"expires": "9999999d"}, "too far in the future"),
        ("till-7", "till", {"expires": "9999-12-31"}, "too far in the future"),
        ("till-7", "till", {"expires": "9999-12-31T23:59-12:00"}, "too far in the future"),
    ],
)
def test_make_claims_rejects_invalid_arguments(name: str, may: str, more: dict, words: str) -> None:  # type: ignore[type-arg]
    with pytest.raises(ConfigError, match=words):
        make_claims(name, may, **more)


def test_expiry_can_be_a_date_a_timestamp_or_a_duration() -> None:
    day = date.today() + timedelta(days=30)
    for given_end in (day, day.isoformat()):
        end = make_claims("till-7", "till", expires=given_end).expires
        assert end is not None
        assert end.date() == day + timedelta(days=1), "the day is included"
    moment = datetime(2999, 1, 31, 18, 0, tzinfo=UTC)
    assert make_claims("till-7", "till", expires=moment.isoformat()).expires == moment
    span = make_claims("till-7", "till", expires="90d").expires
    assert span is not None
    assert abs(span - datetime.now(UTC) - timedelta(days=90)) < timedelta(minutes=1)


@pytest.mark.skipif(not hasattr(time, "tzset"), reason="the time zone cannot be set")
def test_expiry_ignores_the_local_time_zone(monkeypatch: pytest.MonkeyPatch) -> None:
    typed = "2999-01-31", "2999-02-01T00:00", "2999-02-01T01:00+01:00"
    try:
        with monkeypatch.context() as patch:
            patch.setenv("TZ", "JST-9")
            time.tzset()
            ends = {make_claims("till-7", "till", expires=each).expires for each in typed}
    finally:
        time.tzset()
    assert ends == {datetime(2999, 2, 1, tzinfo=UTC)}


def test_claims_str_is_readable() -> None:
    claims = Claims("till-7", 0b11, 32_503_680_000, ("shop-1", "shop-2"))
    assert str(claims) == "till-7 may read, sell at shop-1, shop-2, until 3000-01-01 00:00 UTC"
    assert str(Claims("x", 0)) == "x may do nothing"


@pytest.mark.slow
@given(
    st.text(min_size=1, max_size=10).filter(str.strip).filter(str.isprintable),
    st.lists(st.sampled_from(["read", "sell", "receive", "count", "operate"]), min_size=1),
    st.lists(st.text(min_size=1, max_size=8), max_size=4),
)
def test_claims_and_credentials_round_trip(name: str, may: list[str], locations: list[str]) -> None:
    try:
        claims = make_claims(name, may, locations=locations)
    except ConfigError:
        return
    assert len(encode_claims(claims)) <= CLAIMS_BYTES_MAX
    assert decode_claims(encode_claims(claims)) == claims
    credential = make_credential(bytes(32), claims)
    assert read_credential(write_credential(credential).encode(), "here") == credential


@pytest.mark.slow
@given(st.binary(max_size=60))
def test_decode_claims_never_raises(data: bytes) -> None:
    found = decode_claims(data)
    assert found is None or isinstance(found, Claims)


def test_revoked_names_are_sorted_most_recent_first() -> None:
    found = revoked_names(encode_revoked([("a", 1_000_000, ""), ("b", 2_000_000, "boss")]))
    assert [(each.name, each.by) for each in found] == [("b", "boss"), ("a", "")]
