"""Parsing and validation of user-supplied settings."""

import socket

import pytest

from distinv._util.entropy import random_id, randomness
from distinv.config import Limits, Network, text_name
from distinv.errors import ConfigError
from distinv.transport.addresses import choose_binding, parse_address, parse_addresses


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("10.0.0.5:4848", ("10.0.0.5", 4848)),
        ("shop.example", ("shop.example", 4747)),
        (":4848", ("127.0.0.1", 4848)),
        ("localhost:0", ("localhost", 0)),
        (" 10.0.0.5:4848\n", ("10.0.0.5", 4848)),
    ],
)
def test_parse_address_accepts_valid_forms(text: str, address: tuple[str, int]) -> None:
    assert parse_address(text, "127.0.0.1", 4747) == address


@pytest.mark.parametrize("text", ["a:b", "a:-1", "a:65536", "a:b:1", "a:", "a:١"])
def test_parse_address_rejects_invalid_forms(text: str) -> None:
    with pytest.raises(ConfigError, match="expected HOST:PORT"):
        parse_address(text, "127.0.0.1", 4747)


def test_parse_addresses_ignores_empty_strings() -> None:
    """An empty string, such as one left by splitting at commas, does not mean localhost."""
    network = Network()
    assert parse_addresses([""], network) == ()
    expected = (("10.0.0.5", 4747), ("10.0.0.6", 4747))
    assert parse_addresses(["10.0.0.5", " 10.0.0.6", ""], network) == expected


def test_addresses_are_text_or_pairs() -> None:
    network = Network()
    expected = (("10.0.0.5", 4848), ("10.0.0.6", 4747))
    assert parse_addresses(["10.0.0.5:4848", ("10.0.0.6", 4747)], network) == expected
    assert parse_addresses("10.0.0.5:4848, 10.0.0.6", network) == expected
    assert parse_addresses((), network) == ()


@pytest.mark.parametrize("name", ["", "a\tb", None, 7, "a" * 101])
def test_invalid_server_name_is_rejected(name: object) -> None:
    with pytest.raises(ConfigError, match="the server name"):
        text_name("the server name", name, Limits())


def test_seed_controls_randomness_but_not_ids() -> None:
    assert randomness(7).random() == randomness(7).random()
    assert randomness(None).random() != randomness(None).random()
    ids = [random_id() for _ in range(100)]
    assert len(set(ids)) == 100
    assert all(0 < each < 1 << 63 for each in ids)


@pytest.mark.anyio
async def test_unresolvable_peer_name_does_not_prevent_startup(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The peer's container may be down, and the other servers must start anyway."""

    async def unknown(name: str) -> list[str]:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr("distinv.transport.resolve._lookup", unknown)
    servers = (("127.0.0.1", 4747), ("s2", 4747))
    binding = await choose_binding(
        Network(), bind=None, has_key=False, insecure=False, servers=servers
    )
    assert binding.loopback_only
