"""Tests of credentials and key rotation at the datagram level."""

import pytest
from lossy_network import SECOND, Host, Network

from distinv.credentials import Claims, make_claims
from distinv.errors import BadDatagram, ConfigError
from distinv.wire import keyring
from distinv.wire.events import Notice
from distinv.wire.keyring import (
    KEYS_MAX,
    ClusterSeal,
    CredentialSeal,
    Keyring,
    make_box,
    make_credential,
    seal_for,
)
from distinv.wire.seal import KeySeal, PlainSeal, Seal

KEY, OTHER = bytes(range(32)), bytes(32)
TILL = make_claims("till-7", "sell", locations=["shop-1"])
PAYLOAD = b"two mugs, please"


def credential_seal(claims: Claims = TILL, key: bytes = KEY) -> CredentialSeal:
    return CredentialSeal(make_credential(key, claims))


def meet(server: Seal, client: Seal) -> Network:
    """Return a network in which client 2 has sent a message to server 1."""
    network = Network(1)
    network.recorded = []
    one, two = network.host(1, seal=server), network.host(2, seal=client)
    two.connect_to(one)
    two.send(one, PAYLOAD)
    network.run(SECOND)
    return network


def test_server_reads_claims_from_ticket_and_replies() -> None:
    network = meet(ClusterSeal(KEY), credential_seal())
    server, till = network.hosts.values()
    (received,) = [each for each in server.incoming if each.body == PAYLOAD]
    assert received.claims == TILL
    server.endpoint.send(received.peer, b"sold", network.now)
    server.turn()
    assert network.run(SECOND, lambda: b"sold" in till.bodies)


def test_credential_holder_cannot_choose_its_peer_id() -> None:
    """Otherwise it could use a server's id to receive that server's messages and to vote."""
    network = meet(ClusterSeal(KEY), credential_seal())
    server, till = network.hosts.values()
    assert till.id not in {each.peer for each in server.incoming}
    again = meet(ClusterSeal(KEY), credential_seal())
    assert {each.peer for each in again.hosts["10.0.0.1", 1].incoming}.isdisjoint(
        {each.peer for each in server.incoming}
    ), "two credentials with the same claims must get different ids"


def test_credential_cannot_decrypt_other_traffic() -> None:
    network = meet(ClusterSeal(KEY), credential_seal())
    assert network.recorded is not None
    both_ways = [data for _, _, data in network.recorded]
    between_servers = meet(ClusterSeal(KEY), ClusterSeal(KEY)).recorded or []
    thief = Network(2).host(3, seal=credential_seal(make_claims("till-8", "office")))
    for data in [*both_ways, *[each[2] for each in between_servers]]:
        thief.on_datagram(data, ("10.0.0.1", 9))
    assert thief.incoming == []
    assert thief.bodies == []
    assert not any(PAYLOAD in data or b"till-7" in data for data in both_ways)


def test_tampered_ticket_is_rejected() -> None:
    """Every bit of the ticket is authenticated, and the secret is derived from the ticket."""
    credential = make_credential(KEY, TILL)
    server, seal = ClusterSeal(KEY), CredentialSeal(credential)
    sealed = seal.seal(7, 1, b"header", b"body")
    found = server.find_untrusted(credential.ticket_print, 5, sealed)  # type: ignore[arg-type]
    assert found is not None
    ticket = sealed[: found.body_offset]
    assert (
        found.seal.open_untrusted(7, 1, b"header" + ticket, sealed[found.body_offset :]) == b"body"
    )
    for bit in range(8, 8 * found.body_offset):
        changed = bytearray(sealed)
        changed[bit // 8] ^= 1 << bit % 8
        with pytest.raises(BadDatagram):
            server.find_untrusted(credential.ticket_print, 5, bytes(changed))  # type: ignore[arg-type]


@pytest.mark.parametrize("sealed", [b"", b"\0", b"\5abc", b"\xff" + bytes(400), bytes(40)])
def test_malformed_ticket_is_rejected(sealed: bytes) -> None:
    server = ClusterSeal(KEY)
    print_ = make_credential(KEY, TILL).ticket_print
    with pytest.raises(BadDatagram):
        server.find_untrusted(print_, 5, sealed)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("server", "kind", "words"),
    [
        (
            ClusterSeal(OTHER),
            "wrong_key",
            f"this process has the key {KeySeal(KEY).key_print.hex()}",
        ),
        (PlainSeal(), "wrong_key", "the peer has no key"),
    ],
    ids=["another cluster's", "no key"],
)
def test_client_learns_why_server_rejects_its_credential(
    server: Seal, kind: str, words: str
) -> None:
    till = meet(server, credential_seal()).hosts["10.0.0.1", 2]
    (notice,) = [each for each in till.events if isinstance(each, Notice)]
    assert notice.kind == kind
    assert words in notice.detail


def test_client_broadcasts_cause_no_wrong_key_warnings() -> None:
    """Clients search for servers by broadcast, so they receive each other's datagrams."""
    seals = [credential_seal(), credential_seal(), ClusterSeal(KEY)]
    for one in seals:
        for other in seals:
            network = Network(1)
            a, b = network.host(1, seal=one), network.host(2, seal=other)
            a.send_to(b, b"who serves?")
            network.run(SECOND)
            assert [each for each in a.events + b.events if isinstance(each, Notice)] == []


def test_seal_for_selects_seal_by_type_of_secret() -> None:
    assert isinstance(seal_for(None), PlainSeal)
    assert isinstance(seal_for(KEY), ClusterSeal)
    assert isinstance(seal_for(make_credential(KEY, TILL)), CredentialSeal)


def test_datagram_meant_for_an_earlier_client_causes_no_key_warning() -> None:
    """A new client at the same address may have another credential, and must not give up."""
    network = meet(ClusterSeal(KEY), credential_seal())
    server, _ = network.hosts.values()
    (till,) = {each.peer for each in server.incoming}
    later = network.host(2, seal=credential_seal())
    server.endpoint.send(till, b"sold", network.now)
    server.turn()
    network.run(SECOND)
    assert later.bodies == []
    assert [each for each in server.events + later.events if isinstance(each, Notice)] == []


# --- key rotation -----------------------------------------------------------------------------


def test_credential_holder_cannot_pose_as_server_to_a_client() -> None:
    """Otherwise the client would send it commands, and even the next cluster key."""
    network = meet(seal_for(KEY), credential_seal())
    boss, till = network.hosts.values()
    assert boss.incoming == till.incoming == []
    assert boss.endpoint.dropped == {"of another client": boss.endpoint.stats.received_datagrams}
    stranger = meet(seal_for(KEY), seal_for(OTHER)).hosts["10.0.0.1", 1]
    assert "wrong_key" in stranger.notices()


def test_evicted_ticket_is_decrypted_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keyring, "_HOLDERS_KEPT", 1)
    network = Network(1)
    server = network.host(1, seal=ClusterSeal(KEY))
    names = ["till-1", "till-2", "till-1"]
    for number, name in enumerate(names):
        till = network.host(2 + number, seal=credential_seal(make_claims(name, "till")))
        till.send_to(server, PAYLOAD)
        network.run(SECOND)
    assert [each.claims and each.claims.name for each in server.incoming] == names


def change_keys(network: Network, host: Host, *keys: bytes) -> None:
    """Give the host these keys, and announce it to all other hosts."""
    host.endpoint.change_seals([ClusterSeal(key) for key in keys])
    for other in network.hosts.values():
        if other is not host:
            host.endpoint.send_to(other.address, b"here I am", network.now)
    host.turn()
    network.run(SECOND)


def test_rolling_key_rotation_keeps_servers_connected() -> None:
    """The servers can communicate at every step, and end up using the new key."""
    network = Network(1)
    a, b = [network.host(id, seal=ClusterSeal(KEY)) for id in (1, 2)]
    a.connect_to(b)
    network.run(SECOND)
    steps = [(KEY, OTHER), (OTHER, KEY), (OTHER,)]
    for keys in steps:
        for host in (a, b):
            change_keys(network, host, *keys)
            count = len(a.bodies), len(b.bodies)
            a.send(b, b"one")
            b.send(a, b"other")
            network.run(SECOND)
            assert (len(a.bodies), len(b.bodies)) == (count[0] + 1, count[1] + 1)
        assert {key.hex() for _, _, key, _ in a.endpoint.connected_peers()} == {
            KeySeal(keys[0]).key_print.hex()
        }
    assert a.resets() == b.resets() == []


def test_server_replies_with_the_old_key_to_a_client_that_still_uses_it() -> None:
    network = Network(1)
    server = network.host(1, seal=ClusterSeal(KEY))
    change_keys(network, server, OTHER, KEY)
    old, new = network.host(2, seal=KeySeal(KEY)), network.host(3, seal=ClusterSeal(OTHER))
    till = network.host(4, seal=credential_seal())
    for client in (old, new, till):
        client.connect_to(server)
        client.send(server, PAYLOAD)
    network.run(SECOND)
    assert server.bodies == [PAYLOAD] * 3
    speakers = server.endpoint.connected_peers()
    for peer, _, _, _ in speakers:
        server.endpoint.send(peer, b"sold", network.now)
    server.turn()
    network.run(SECOND)
    assert [client.bodies for client in (old, new, till)] == [[b"sold"]] * 3
    old_print, new_print = KeySeal(KEY).key_print, KeySeal(OTHER).key_print
    assert sorted([key for _, _, key, _ in speakers]) == sorted([old_print, old_print, new_print])
    change_keys(network, server, KEY, OTHER)
    assert server.resets() == []
    change_keys(network, server, OTHER)
    assert server.resets() == ["evicted"], "the credential was issued under the dropped key"


def test_keyring_rejects_unsafe_rotation_steps() -> None:
    kept: list[list[bytes]] = []
    ring = Keyring([KEY], lambda keys: kept.append([*keys]))
    old, new = KeySeal(KEY).key_print, KeySeal(OTHER).key_print
    assert "add it first" in ring.use(new)
    assert "switch to another key first" in ring.drop(old)
    assert "run the command again" in ring.add_untrusted(b"")
    box = make_box(ring.offer(), OTHER)
    assert OTHER not in box
    for bad in (box[:-1], box[:31], bytes(80), b"\0" * 32 + box[32:]):
        assert "run the command again" in ring.add_untrusted(bad)
    assert "dropped permanently" in ring.add_untrusted(box, [KeySeal(OTHER).key_print])
    assert ring.add_untrusted(box) == ring.add_untrusted(make_box(ring.offer(), OTHER)) == ""
    assert ring.use(new) == ring.use(new) == ""
    assert ring.drop(old) == ring.drop(old) == ""
    assert kept == [[KEY, OTHER], [OTHER, KEY], [OTHER]], "each change must be persisted once"
    assert ring.keys == [OTHER]
    for number in range(1, KEYS_MAX):
        assert ring.add_untrusted(make_box(ring.offer(), bytes([number]) * 32)) == ""
    assert "drop one first" in ring.add_untrusted(make_box(ring.offer(), KEY))


def test_peer_can_reconnect_after_it_has_dropped_the_old_key() -> None:
    """The other side must stop using the old key, which the peer has dropped."""
    network = Network(1)
    a, b = [network.host(id, seal=ClusterSeal(KEY)) for id in (1, 2)]
    a.connect_to(b)
    network.run(SECOND)
    b.endpoint.change_seals([ClusterSeal(KEY), ClusterSeal(OTHER)])
    a.endpoint.change_seals([ClusterSeal(OTHER)])
    a.endpoint.forget(b.id)
    a.connect_to(b)
    network.run(SECOND)
    a.send(b, b"one")
    b.send(a, b"other")
    assert network.run(
        5 * SECOND, lambda: a.bodies[-1:] == [b"other"] and b.bodies[-1:] == [b"one"]
    )


def test_endpoint_rejects_datagram_size_too_small_for_ticket() -> None:
    """The longest claims do not fit in the smallest datagrams, which must fail at startup."""
    short = credential_seal(make_claims("x", "till"))
    long = credential_seal(make_claims("x" * 40, "till", locations=["y" * 60, "z" * 60]))
    Network(1).host(1, seal=short, payload_bytes=576)
    Network(1).host(1, seal=long, payload_bytes=1_200)
    with pytest.raises(ConfigError, match="invalid datagram size: 576 bytes"):
        Network(1).host(1, seal=long, payload_bytes=576)
