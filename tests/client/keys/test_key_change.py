"""Key rotation rejects steps that would lock out a server or a client."""

from collections.abc import Callable

import pytest

from distinv.client.admin.key_change import (
    BuildRequest,
    KeyChange,
    check_add,
    check_done,
    check_drop,
    check_use,
)
from distinv.client.status import ClusterStatus, KeyStatus, ServerStatus
from distinv.client.status_assembly import keys_in_use
from distinv.entry import Ballot
from distinv.errors import DistinvError, InvalidRequest
from distinv.wire.key_file import key_print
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
            f"no server has the key {OLD}; their keys are: {NEW}",
        ),
        (
            lambda: drop(cluster(key(OLD), key(NEW)), own=OLD),
            "this client is using the key aaaaaaaa",
        ),
        (lambda: drop(cluster(key(OLD), key(NEW), away=("west",))), "west cannot be reached"),
        (lambda: drop(cluster(key(OLD)), own=OLD), "aaaaaaaa is the only key"),
        (
            lambda: drop(cluster(key(OLD), key(NEW, ("east", "west")))),
            "aaaaaaaa is the only key on north",
        ),
        (
            lambda: check_add(cluster(key(OLD), key(NEW, ("east",))), THIRD, confirmed=False),
            f"another key change is not finished: the servers have {OLD} and {NEW}",
        ),
        (
            lambda: drop(cluster(key(OLD, sealed=("west",)), key(NEW))),
            "the key aaaaaaaa is still used for encryption by west",
        ),
        (lambda: drop(cluster(key(OLD, clients=1), key(NEW))), "clients still use the key"),
        (
            lambda: check_done(cluster(key(OLD, ("west",)), key(NEW)), "drop", OLD),
            "west may have missed this step",
        ),
        (
            lambda: check_done(cluster(key(NEW, sealed=("east",))), "use", NEW),
            "north, west may have missed this step",
        ),
        (
            lambda: check_done(cluster(key(NEW), away=("north",)), "drop", OLD),
            "north may have missed this step",
        ),
    ],
)
def test_unsafe_key_step_is_rejected_with_reason(check: Callable[[], None], words: str) -> None:
    with pytest.raises(DistinvError, match=words):
        check()


def drop(status: ClusterStatus, own: str = NEW, *, confirmed: bool = False) -> None:
    check_drop(status, OLD, own, confirmed=confirmed)


def test_safe_key_steps_are_accepted() -> None:
    check_add(cluster(key(OLD)), NEW, confirmed=False)
    check_add(cluster(key(OLD), key(NEW, ("east",))), NEW, confirmed=False)
    check_add(cluster(key(OLD), key(NEW)), THIRD, confirmed=True)
    check_use(cluster(key(OLD, sealed=ALL), key(NEW)), NEW)
    drop(cluster(key(OLD, clients=1), key(NEW, sealed=ALL)), confirmed=True)
    drop(cluster(key(OLD), key(NEW, sealed=ALL)))
    check_done(cluster(key(NEW, sealed=ALL)), "drop", OLD)
    check_done(cluster(key(OLD), key(NEW, sealed=ALL)), "use", NEW)


def overtaken(before: ClusterStatus, after: ClusterStatus) -> KeyChange:
    """Return a rotation whose servers accept every step, and report `after` once they have one."""
    reported = [before]

    async def get_status() -> ClusterStatus:
        return reported[-1]

    async def poll(build_request: BuildRequest) -> list[KeyAnswer]:
        reported.append(after)
        public = Keyring([bytes(32)]).offer()
        return [KeyAnswer(1, node, name, public, "") for node, name in enumerate(ALL)]

    return KeyChange(get_status, poll)


@pytest.mark.anyio
async def test_concurrent_key_addition_is_reported() -> None:
    mine, old = bytes(32), key(OLD, sealed=ALL)
    before, after = cluster(old), cluster(old, key(key_print(mine)), key(THIRD))
    with pytest.raises(InvalidRequest, match=f"someone else added the key {THIRD} while"):
        await overtaken(before, after).add(mine, confirmed=False)
    assert await overtaken(before, after).add(mine, confirmed=True) == ()
    assert await overtaken(after, after).add(mine, confirmed=False) == ()


@pytest.mark.anyio
async def test_undone_key_step_is_reported_as_concurrent_change() -> None:
    before, after = cluster(key(OLD, sealed=ALL), key(NEW)), cluster(key(NEW), key(THIRD, ALL, ALL))
    with pytest.raises(InvalidRequest, match="at the same time and undid your change"):
        await overtaken(before, after).use(NEW)


def test_key_usage_is_merged_from_reports_made_at_different_times() -> None:
    """Only a client's last key counts, unless it just used two (as two clients on one host may)."""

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
    here = f"a key holder at {office}"
    assert {bytes.fromhex(each.fingerprint): each.clients for each in found} == {
        b"old!": (here, "the server spare (5 min ago)", "till-2 (2 h ago)", "till-3 (2 days ago)"),
        b"new!": (here, "till-1"),
    }
