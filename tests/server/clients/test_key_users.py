"""A server remembers the users of each cluster key, including those that are offline."""

from types import SimpleNamespace
from typing import Any

from distinv.credentials import make_claims
from distinv.server.admin import key_users
from distinv.server.admin.key_users import KeyUsers
from distinv.wire.messages import KeyInUse, KeyUser

OLD, NEW, SECOND = b"old!", b"new!", 1_000_000


def test_offline_key_user_is_remembered() -> None:
    client_handler: Any = SimpleNamespace(clients={}, permissions=SimpleNamespace(holders={}))
    connected_peers: list[tuple[int, tuple[str, int] | None, bytes, int]] = []
    endpoint: Any = SimpleNamespace(key_prints=(OLD, NEW), connected_peers=lambda: connected_peers)
    users = KeyUsers(client_handler, endpoint, {8: "n4"}.get)

    def hear(peer: int, name: str, host: str, key: bytes, now: int) -> None:
        connected_peers[:] = [(peer, (host, 4000), key, now * SECOND)]
        client_handler.clients = {} if peer == 8 else {peer: now * SECOND}
        client_handler.permissions = SimpleNamespace(
            holders={peer: make_claims(name, "till")} if name else {}
        )
        users.update(now * SECOND)

    hear(1, "till-1", "10.0.0.1", OLD, 10)
    hear(2, "till-2", "10.0.0.2", OLD, 11)
    hear(3, "till-2", "10.0.0.9", NEW, 20)  # The same name, with a new credential and address.
    hear(4, "", "10.0.0.5", NEW, 30)
    hear(5, "lost", "10.0.0.6", OLD, 40)
    hear(6, "foreign", "10.0.0.6", b"else", 41)
    hear(8, "", "10.0.0.4", OLD, 50)
    hear(9, "", "10.0.0.4", OLD, 51)
    connected_peers.clear()
    assert users.report(100 * SECOND, {"lost"}) == (
        KeyInUse(
            OLD,
            (
                KeyUser("", "10.0.0.4", 49),
                KeyUser("n4", "", 50, 8),
                KeyUser("till-2", "", 89),
                KeyUser("till-1", "", 90),
            ),
        ),
        KeyInUse(NEW, (KeyUser("", "10.0.0.5", 70), KeyUser("till-2", "", 80))),
    )


def test_server_remembers_a_limited_number_of_key_users(monkeypatch: Any) -> None:
    monkeypatch.setattr(key_users, "_REMEMBERED_MAX", 3)
    monkeypatch.setattr(key_users, "_NAMED_MAX", 2)
    clients = {peer: peer * SECOND for peer in range(1, 6)}
    client_handler: Any = SimpleNamespace(clients=clients, permissions=SimpleNamespace(holders={}))
    connected_peers = [(peer, (f"10.0.0.{peer}", 1), OLD, at) for peer, at in clients.items()]
    endpoint: Any = SimpleNamespace(key_prints=(OLD,), connected_peers=lambda: connected_peers)
    users = KeyUsers(client_handler, endpoint, lambda server: None)
    users.update(5 * SECOND)
    clients.clear()
    (key,) = users.report(5 * SECOND, ())
    assert [user.host for user in key.users] == ["10.0.0.5", "10.0.0.4"]
    assert len(users._seen) == 3
