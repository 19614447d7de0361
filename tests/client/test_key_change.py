"""Which step of a change of the cluster key is refused, since it would cut somebody off."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from distinv.client.key_change import (
    Ask,
    KeyChange,
    check_add,
    check_done,
    check_drop,
    check_releases,
    check_use,
)
from distinv.client.status import ClusterStatus, KeyStatus, ServerStatus, keys_in_use
from distinv.credentials.key_file import key_print
from distinv.entry import Ballot
from distinv.errors import DistinvError, InvalidRequest
from distinv.wire.keyring import Keyring
from distinv.wire.messages import KeyAnswer, KeyInUse, KeyUser, StatusReply

OLD, NEW, THIRD = "aaaaaaaa", "bbbbbbbb", "cccccccc"
ALL = ("east", "north", "west")


def cluster(*keys: KeyStatus, away: tuple[str, ...] = ()) -> ClusterStatus:
    servers = tuple(
        ServerStatus(
            *(number, name, None, "unreachable" if name in away else "follower", True),
            *(0, 1, 0, 1, "", ""),
        )
        for number, name in enumerate(ALL)
    )
    return ClusterStatus("shop", 7, "east", 1, "bully", 1, "", "", 0, servers, keys=keys)


def key(
    name: str, opened: tuple[str, ...] = ALL, sealed: tuple[str, ...] = (), clients: int = 0
) -> KeyStatus:
    having, sealing = (frozenset(map(ALL.index, names)) for names in (opened, sealed))
    return KeyStatus(name, opened, sealed, ("till-7",) * clients, having, sealing)


@pytest.mark.parametrize(
    ("check", "words"),
    [
        (
            lambda: check_use(cluster(key(OLD, sealed=ALL), key(NEW, ("east",))), NEW),
            f"north, west do not have the key {NEW} yet",
        ),
        (
            lambda: check_use(cluster(key(OLD, sealed=ALL), key(NEW, ("east", "west"))), NEW),
            f"north does not have the key {NEW} yet",
        ),
        (
            lambda: check_use(cluster(key(OLD, sealed=ALL), key(NEW), away=("west",)), NEW),
            "west cannot be reached",
        ),
        (
            lambda: drop(cluster(key(NEW, sealed=ALL))),
            f"no server has the key {OLD}, or none any more: they have {NEW}",
        ),
        (lambda: drop(cluster(key(OLD), key(NEW)), own=OLD), "you use the key aaaaaaaa yourself"),
        (lambda: drop(cluster(key(OLD), key(NEW), away=("west",))), "west cannot be reached"),
        (lambda: drop(cluster(key(OLD)), own=OLD), "aaaaaaaa is the only key"),
        (lambda: drop(cluster(key(OLD), key(NEW, ("east", "west")))), "north has no other key"),
        (
            lambda: check_add(cluster(key(OLD), key(NEW, ("east",))), THIRD, confirmed=False),
            f"another change of the key is not finished: the servers have {OLD} and {NEW}",
        ),
        (
            lambda: drop(cluster(key(OLD, sealed=("west",)), key(NEW))),
            "west still speaks under the key aaaaaaaa",
        ),
        (lambda: drop(cluster(key(OLD, clients=1), key(NEW))), "clients still use the key"),
        (
            lambda: check_releases(cluster(key(OLD, ("east", "north"))), sealed=True),
            "west: this release can have one key only. Upgrade it first",
        ),
        (
            lambda: check_done(cluster(key(OLD, ("west",)), key(NEW)), "drop", OLD),
            "west may not have done it",
        ),
        (
            lambda: check_done(cluster(key(NEW, sealed=("east",))), "use", NEW),
            "north, west may not have done it",
        ),
        (
            lambda: check_done(cluster(key(NEW), away=("north",)), "drop", OLD),
            "north may not have done it",
        ),
    ],
)
def test_it_is_said_whom_it_would_cut_off(check: Callable[[], None], words: str) -> None:
    with pytest.raises(DistinvError, match=words):
        check()


def drop(status: ClusterStatus, own: str = NEW, *, confirmed: bool = False) -> None:
    check_drop(status, OLD, own, confirmed=confirmed)


def test_everything_else_is_done() -> None:
    check_add(cluster(key(OLD)), NEW, confirmed=False)
    check_add(cluster(key(OLD), key(NEW, ("east",))), NEW, confirmed=False)
    check_add(cluster(key(OLD), key(NEW)), THIRD, confirmed=True)
    check_use(cluster(key(OLD, sealed=ALL), key(NEW)), NEW)
    drop(cluster(key(OLD, clients=1), key(NEW, sealed=ALL)), confirmed=True)
    drop(cluster(key(OLD), key(NEW, sealed=ALL)))
    check_releases(cluster(), sealed=False)
    check_done(cluster(key(NEW, sealed=ALL)), "drop", OLD)
    check_done(cluster(key(OLD), key(NEW, sealed=ALL)), "use", NEW)


def overtaken(before: ClusterStatus, after: ClusterStatus) -> KeyChange:
    """Of servers that take every step, and tell `after` from the first one on."""
    told = [before]

    async def look() -> ClusterStatus:
        return told[-1]

    async def survey(ask: Ask) -> list[KeyAnswer]:
        told.append(after)
        public = Keyring([bytes(32)]).offer()
        return [KeyAnswer(1, node, name, public, "") for node, name in enumerate(ALL)]

    return KeyChange(look, survey, sealed=True)


@pytest.mark.anyio
async def test_who_adds_a_key_at_the_same_time_as_somebody_else_is_told() -> None:
    mine, old = bytes(32), key(OLD, sealed=ALL)
    before, after = cluster(old), cluster(old, key(key_print(mine)), key(THIRD))
    with pytest.raises(InvalidRequest, match=f"somebody else has added the key {THIRD}"):
        await overtaken(before, after).add(mine, confirmed=False)
    assert await overtaken(before, after).add(mine, confirmed=True) == ()
    assert await overtaken(after, after).add(mine, confirmed=False) == ()


@pytest.mark.anyio
async def test_a_step_that_somebody_else_has_undone_is_not_blamed_on_the_servers() -> None:
    before, after = cluster(key(OLD, sealed=ALL), key(NEW)), cluster(key(NEW), key(THIRD, ALL, ALL))
    with pytest.raises(InvalidRequest, match="somebody else changes the key at the same time"):
        await overtaken(before, after).use(NEW)


def test_servers_have_heard_a_client_at_different_times() -> None:
    """The last key counts, except for who speaks under two just now, as two may on one machine."""

    def reply(*keys: KeyInUse) -> StatusReply:
        return StatusReply(
            *(1, 1, "east", "shop", 7, "leader", 1, Ballot(1, 1), 1, 1, 1, 1),
            *("", "", "bully", (), 0),
            keys=keys,
        )

    def used(fingerprint: bytes, *users: tuple[str | int, ...]) -> KeyInUse:
        return KeyInUse(fingerprint, tuple([KeyUser(*each) for each in users]))

    office = "10.0.0.5"
    found = keys_in_use(
        [
            reply(used(b"old!", ("till-1", "", 90), ("till-2", "", 7_200), ("", office, 3))),
            reply(
                used(b"old!", ("till-3", "", 200_000), ("east", "", 4, 1), ("spare", "", 300, 9))
            ),
            reply(used(b"new!", ("till-1", "", 5))),
            reply(used(b"new!", ("till-2", "", 90_000), ("", office, 9))),
        ]
    )
    here = f"somebody with the key itself at {office}"
    assert {bytes.fromhex(each.fingerprint): each.clients for each in found} == {
        b"old!": (here, "the server spare (5 min ago)", "till-2 (2 h ago)", "till-3 (2 days ago)"),
        b"new!": (here, "till-1"),
    }
