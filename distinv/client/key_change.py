"""Changing the cluster key while everything runs: three steps, each on every server.

`add`: open with the new key as well. `use`: seal with it. `drop`: open nothing with the old one any
more. A step that would cut somebody off is refused before any server is asked. Each step may be
given again. A second change is refused while one is unfinished. Two that begin at the same moment
do no harm, as servers that have any key in common understand each other; who ends last is told.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Container, Sequence
from typing import TypeAlias

from distinv.client.driver import LOGGER
from distinv.client.status import UNREACHABLE, ClusterStatus, KeyStatus
from distinv.credentials.key_file import key_print
from distinv.errors import InvalidRequest, Unavailable
from distinv.wire.keyring import make_box
from distinv.wire.messages import KeyAnswer, KeyRequest

_WAY_ON = (
    "start it, or remove it and wait half a minute. If it runs, it may have another key: give it "
    "the new one by `distinv key add` with --key of that one"
)

_LOOKS = 3
"""For a server that does not answer at once."""

Ask: TypeAlias = Callable[[int, int], KeyRequest | None]
"""What to ask a server, with this number; None: nothing."""


class KeyChange:
    """What one client wants of all servers."""

    def __init__(
        self,
        look: Callable[[], Awaitable[ClusterStatus]],
        survey: Callable[[Ask], Awaitable[Sequence[KeyAnswer]]],
        *,
        sealed: bool,
    ) -> None:
        """`survey` asks every server that is there; it raises Unavailable when its time is over.

        `sealed`: this client has a key itself."""
        self._sealed = sealed
        self._look = look
        self._survey = survey

    async def add(self, key: bytes, *, confirmed: bool) -> tuple[str, ...]:
        """Returns who does not have it yet."""
        status = await self._whole_cluster()
        check_releases(status, sealed=self._sealed)
        check_add(status, key_print(key), confirmed=confirmed)
        offers = await self._ask_all(lambda node: ("offer", b""))
        publics = {node: answer.public for node, answer in offers.items()}
        await self._ask_all(
            lambda node: ("add", make_box(publics[node], key)) if node in publics else None
        )
        after = await self._whole_cluster()
        if not confirmed:
            check_alone(status, after, key_print(key))
        return tuple(lacks(after, key_print(key)))

    async def use(self, key: str) -> None:
        check_use(await self._whole_cluster(), key)
        await self._change("use", key)

    async def drop(
        self, key: str, own: str, record: Callable[[], Awaitable[object]], *, confirmed: bool
    ) -> None:
        """`own`: the key of this client. `record` puts the drop into the log."""
        check_drop(await self._whole_cluster(), key, own, confirmed=confirmed)
        try:
            await record()
        except InvalidRequest as error:
            LOGGER.warning(
                "the drop of the key %s cannot be recorded in the log (%s): a server that is "
                "stopped now keeps the key",
                key,
                error,
            )
        await self._change("drop", key)

    async def _change(self, step: str, key: str) -> None:
        answers = await self._ask_all(lambda node: (step, bytes.fromhex(key)))
        check_done(await self._whole_cluster(), step, key, answers)

    async def _whole_cluster(self) -> ClusterStatus:
        """With every server that is there: where one has moved to, the first answers may tell."""
        for _ in range(_LOOKS):
            status = await self._look()
            if not _away(status):
                break
        return status

    async def _ask_all(
        self, what: Callable[[int], tuple[str, bytes] | None]
    ) -> dict[int, KeyAnswer]:
        """Ask for one step, until every server that is there has answered.

        Raises Unavailable when one does not: then the others have done it. Raises InvalidRequest
        when one refuses.
        """
        answers: dict[int, KeyAnswer] = {}
        while True:
            status = await self._whole_cluster()
            missing = {
                server.node: server.name
                for server in status.servers
                if server.role != UNREACHABLE and server.node not in answers and what(server.node)
            }
            if not missing:
                check_answers([*answers.values()])
                return answers

            def ask(node: int, number: int, among: dict[int, str] = missing) -> KeyRequest | None:
                chosen = what(node) if node in among else None
                return None if chosen is None else KeyRequest(number, *chosen)

            try:
                answers |= {answer.node: answer for answer in await self._survey(ask)}
            except Unavailable:
                names = ", ".join(missing.values())
                raise Unavailable(f"{names} did not answer: give the command again.") from None


# --- what would cut somebody off --------------------------------------------------------------


def check_done(status: ClusterStatus, step: str, key: str, taken_by: Container[int] = ()) -> None:
    """Whether a server was away just then, and has not taken the step. Raises Unavailable.

    Raises InvalidRequest when it was `taken_by` a server, and somebody else has undone it since.
    """
    found = _find(status, key)
    having = frozenset[int]() if found is None else found.having
    sealing = frozenset[int]() if found is None else found.sealing
    if step == "drop":
        left = [server for server in status.servers if server.node in having]
    else:
        left = [server for server in status.servers if server.node not in sealing]
    if any(server.node in taken_by and server.role != UNREACHABLE for server in left):
        raise InvalidRequest(
            "somebody else changes the key at the same time, and has undone this step: agree on "
            "one key, and go on with that. `distinv key` lists them"
        )
    names = ", ".join(dict.fromkeys([*_away(status), *[server.name for server in left]]))
    if names:
        raise Unavailable(
            f"{names} may not have done it, and all others have: give the command again when all "
            "are there"
        )


def check_releases(status: ClusterStatus, *, sealed: bool) -> None:
    """Whether every server may have several keys. Raises InvalidRequest."""
    able = {node for key in status.keys for node in key.having}
    there = [each for each in status.servers if each.role != UNREACHABLE]
    earlier = [each.name for each in there if sealed and each.node not in able]
    if earlier:
        raise InvalidRequest(
            f"{', '.join(earlier)}: this release can have one key only. Upgrade it first"
        )


def check_add(status: ClusterStatus, key: str, *, confirmed: bool) -> None:
    """Whether it would begin a second change. Raises InvalidRequest."""
    if len(status.keys) > 1 and _find(status, key) is None and not confirmed:
        having = " and ".join([each.fingerprint for each in status.keys])
        raise InvalidRequest(
            f"another change of the key is not finished: the servers have {having}. Finish it with "
            "`distinv key use` and `drop`, or confirm that you want one more key (--yes)"
        )


def check_alone(before: ClusterStatus, after: ClusterStatus, key: str) -> None:
    """Whether somebody else has added a key while this one was added. Raises InvalidRequest."""
    known = {key, *[each.fingerprint for each in before.keys]}
    others = [each.fingerprint for each in after.keys if each.fingerprint not in known]
    if others:
        raise InvalidRequest(
            f"somebody else has added the key {' and '.join(others)} at the same time as you "
            f"{key}: agree on one, and `distinv key drop` the other"
        )


def check_use(status: ClusterStatus, key: str) -> None:
    """Whether every server has it. Raises InvalidRequest."""
    if away := _away(status):
        raise InvalidRequest(
            f"{', '.join(away)} cannot be reached, and may not have the key {key}: {_WAY_ON}"
        )
    lacking = lacks(status, key)
    if lacking:
        raise InvalidRequest(
            f"{_names(lacking)} not have the key {key} yet: `distinv key add` gives it to them"
        )


def lacks(status: ClusterStatus, key: str) -> list[str]:
    """The servers that are not known to have a key."""
    found = _find(status, key)
    having = frozenset[int]() if found is None else found.having
    return [server.name for server in status.servers if server.node not in having]


def check_drop(status: ClusterStatus, key: str, own: str, *, confirmed: bool) -> None:
    """Whether nobody needs it any more. Raises InvalidRequest."""
    found = _find(status, key)
    if found is None:
        having = ", ".join([each.fingerprint for each in status.keys]) or "none"
        raise InvalidRequest(f"no server has the key {key}, or none any more: they have {having}")
    if len(status.keys) == 1:
        raise InvalidRequest(f"{key} is the only key: `distinv key add` and `use` another first")
    if own == key:
        raise InvalidRequest(f"you use the key {key} yourself: give the new one (--key)")
    if away := _away(status):
        raise InvalidRequest(
            f"{', '.join(away)} cannot be reached, and may know only the key {key}: {_WAY_ON}"
        )
    others = {node for each in status.keys if each is not found for node in each.having}
    alone = [server.name for server in status.servers if server.node not in others]
    if alone:
        raise InvalidRequest(
            f"{', '.join(alone)} has no other key than {key}: `distinv key add` another one first"
        )
    if found.sealed_by:
        raise InvalidRequest(
            f"{', '.join(found.sealed_by)} still speaks under the key {key}: `distinv key use` "
            "another one first"
        )
    if found.clients and not confirmed:
        raise InvalidRequest(
            f"clients still use the key {key}: {found.clients_text}. Give them the new one, or "
            "credentials made with it; or confirm that they may stop (--yes)"
        )


def check_answers(answers: Sequence[KeyAnswer]) -> None:
    """Raises InvalidRequest when a server has not done its part."""
    refusals = [f"{each.server_name}: {each.refusal}" for each in answers if each.refusal]
    if refusals:
        raise InvalidRequest("; ".join(refusals))


def _away(status: ClusterStatus) -> list[str]:
    return [server.name for server in status.servers if server.role == UNREACHABLE]


def _find(status: ClusterStatus, key: str) -> KeyStatus | None:
    return next((each for each in status.keys if each.fingerprint == key), None)


def _names(names: Sequence[str]) -> str:
    return f"{', '.join(names)} {'does' if len(names) == 1 else 'do'}"
