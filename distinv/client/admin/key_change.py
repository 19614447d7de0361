"""Rotation of the cluster key without downtime, in three steps on every server.

`add` makes the servers accept the new key, `use` makes them encrypt with it, and `drop` removes the
old key. Each step can be repeated. A step that would lock out a server or a client is rejected
before it is sent to any server.

A new rotation is rejected while another is unfinished, but two rotations that start at the same
moment can both pass this check. That is harmless, because servers can communicate as long as they
share any key. The rotation that finishes last reports the conflict.
"""

from collections.abc import Awaitable, Callable, Container, Sequence
from functools import partial
from typing import NamedTuple

from distinv.client.driver import LOGGER
from distinv.client.status import UNREACHABLE, ClusterStatus, KeyStatus, ServerStatus
from distinv.client.stopping import stop_cause_of
from distinv.errors import InvalidRequest, Unavailable
from distinv.wire.key_file import key_print
from distinv.wire.keyring import make_box
from distinv.wire.messages import KeyAnswer, KeyRequest

_UNREACHABLE_ADVICE = (
    "start the server, or remove it and wait 30 seconds. If the server is already running, it "
    "may have a different key. In that case, run `distinv key add` and pass that server's key "
    "with --key"
)

_STATUS_ATTEMPTS = 3
"""Number of status polls before a server counts as unreachable."""

type BuildRequest = Callable[[int, int], KeyRequest | None]
"""Function that builds the request for a server and request number, or None to skip it."""


class _Step(NamedTuple):
    """One step of a rotation, with the data that its `KeyRequest` carries to one server."""

    name: str
    data: bytes


type _StepFor = Callable[[int], _Step | None]
"""Function that returns the step for a server, or None to skip that server."""


class KeyChange:
    """The steps of a key rotation, as run by one client."""

    def __init__(
        self,
        get_status: Callable[[], Awaitable[ClusterStatus]],
        poll: Callable[[BuildRequest], Awaitable[Sequence[KeyAnswer]]],
    ) -> None:
        """Prepare a key rotation.

        The function `poll` sends a request to every reachable server, and raises Unavailable on
        timeout.
        """
        self._get_status = get_status
        self._poll = poll

    async def add(self, key: bytes, *, confirmed: bool) -> tuple[str, ...]:
        """Add a key, and return the names of the servers that still lack it."""
        fingerprint = key_print(key)
        before = await self._whole_cluster()
        check_add(before, fingerprint, confirmed=confirmed)
        # Each server offers a public key, so that a holder of the old key cannot read the new one.
        offers = await self._send_to_all(lambda node: _Step("offer", b""))

        def add_step(node: int) -> _Step | None:
            if node not in offers:
                return None
            return _Step("add", make_box(offers[node].public, key))

        await self._send_to_all(add_step)
        after = await self._whole_cluster()
        if not confirmed:
            check_no_concurrent_add(before, after, fingerprint)
        return tuple(servers_without(after, fingerprint))

    async def use(self, key: str) -> None:
        """Make all servers encrypt with the key that has this fingerprint."""
        check_use(await self._whole_cluster(), key)
        await self._change("use", key)

    async def drop(
        self, key: str, own: str, record: Callable[[], Awaitable[object]], *, confirmed: bool
    ) -> None:
        """Remove a key from all servers.

        `own` is the fingerprint of this client's key. The function `record` writes the removal to
        the log.
        """
        check_drop(await self._whole_cluster(), key, own, confirmed=confirmed)
        try:
            await record()
        except InvalidRequest as error:
            LOGGER.warning(
                "cannot record the removal of key %s in the log (%s); a server that is "
                "currently stopped will keep the key",
                key,
                error,
            )
        await self._change("drop", key)

    async def _change(self, step: str, key: str) -> None:
        """Send `use` or `drop` to all servers, and check that it has taken effect everywhere."""
        answers = await self._send_to_all(lambda node: _Step(step, bytes.fromhex(key)))
        check_done(await self._whole_cluster(), step, key, answers)

    async def _whole_cluster(self) -> ClusterStatus:
        """Return the cluster status, polling again if a server is unreachable.

        The server may just have moved. The next poll can then reach it at the new address that the
        other servers reported. Raises Unavailable if this client has no way to a running server.
        """
        for _ in range(_STATUS_ATTEMPTS):
            status = await self._get_status()
            if all(server.answered for server in status.servers):
                break
        hidden = [server.name for server in _running(status) if not server.answered]
        if hidden:
            raise Unavailable(
                "A key change must reach every server, but this client cannot reach "
                f"{', '.join(hidden)}. Run the command on a server's machine, or list a tunnel to "
                "each server in --servers."
            )
        return status

    async def _send_to_all(self, step_for: _StepFor) -> dict[int, KeyAnswer]:
        """Send one step of a key rotation to every reachable server, and repeat until all have
        answered.

        Raises Unavailable if a server does not answer. In that case, the other servers have applied
        the step. Raises InvalidRequest if a server rejects the step.
        """
        answers: dict[int, KeyAnswer] = {}
        while True:
            # Read the status again in each round, because a server may have joined meanwhile.
            status = await self._whole_cluster()
            missing = {
                server.node: server.name
                for server in _running(status)
                if server.node not in answers and step_for(server.node) is not None
            }
            if not missing:
                check_answers([*answers.values()])
                return answers
            try:
                new_answers = await self._poll(partial(_build_request, step_for, missing))
            except Unavailable as error:
                if stop_cause_of(error):
                    raise Unavailable(f"{error} Run the command again.") from error
                names = ", ".join(missing.values())
                raise Unavailable(f"{names} did not answer. Run the command again.") from None
            answers |= {answer.node: answer for answer in new_answers}


def _build_request(
    step_for: _StepFor, missing: Container[int], node: int, number: int
) -> KeyRequest | None:
    """Build the request for a server, or return None if it has already answered or is skipped."""
    if node not in missing:
        return None
    step = step_for(node)
    if step is None:
        return None
    return KeyRequest(number, step.name, step.data)


# --- Checks against locking out a server or a client ------------------------------------------


def check_done(status: ClusterStatus, step: str, key: str, applied_by: Container[int] = ()) -> None:
    """Check that every server has applied a step of a key rotation.

    `applied_by` holds the servers that confirmed the step. Raises InvalidRequest if a concurrent
    rotation has since undone the step on any of them. Raises Unavailable if a server missed the
    step.
    """
    left = _servers_before_step(status, step, key)
    if any(server.node in applied_by and server.role != UNREACHABLE for server in left):
        raise InvalidRequest(
            "someone else changed the keys at the same time and undid your change; run `distinv "
            "key` to list the keys, and agree on one key before you continue"
        )
    names = ", ".join(dict.fromkeys([*_unreachable(status), *[server.name for server in left]]))
    if names:
        raise Unavailable(
            f"{names} may have missed this step, which all other servers have applied; run the "
            "command again when all servers are reachable"
        )


def _servers_before_step(status: ClusterStatus, step: str, key: str) -> list[ServerStatus]:
    """Return the servers that still have a dropped key, or do not yet encrypt with a used one."""
    found = _find(status, key)
    if step == "drop":
        having = frozenset[int]() if found is None else found.having
        return [server for server in status.servers if server.node in having]
    sealing = frozenset[int]() if found is None else found.sealing
    return [server for server in status.servers if server.node not in sealing]


def check_add(status: ClusterStatus, key: str, *, confirmed: bool) -> None:
    """Raise InvalidRequest if adding the key would start a second rotation."""
    if len(status.keys) > 1 and _find(status, key) is None and not confirmed:
        having = " and ".join(_fingerprints(status))
        raise InvalidRequest(
            f"another key change is not finished: the servers have {having}. Finish that change "
            "with `distinv key use` and `distinv key drop`, or pass --yes to add one more key "
            "anyway"
        )


def check_no_concurrent_add(before: ClusterStatus, after: ClusterStatus, key: str) -> None:
    """Raise InvalidRequest if another key was added concurrently with this one."""
    expected = {key, *_fingerprints(before)}
    others = [fingerprint for fingerprint in _fingerprints(after) if fingerprint not in expected]
    if others:
        raise InvalidRequest(
            f"someone else added the key {' and '.join(others)} while you were adding {key}; "
            "decide which key to keep, and remove the other with `distinv key drop`"
        )


def check_use(status: ClusterStatus, key: str) -> None:
    """Raise InvalidRequest unless every server is known to have the key."""
    if unreachable := _unreachable(status):
        raise InvalidRequest(
            f"{', '.join(unreachable)} cannot be reached, and may not have the key {key}: "
            f"{_UNREACHABLE_ADVICE}"
        )
    lacking = servers_without(status, key)
    if lacking:
        verb = "does" if len(lacking) == 1 else "do"
        raise InvalidRequest(
            f"{', '.join(lacking)} {verb} not have the key {key} yet; run `distinv key add` first"
        )


def servers_without(status: ClusterStatus, key: str) -> list[str]:
    """Return the names of the servers that are not known to have a key."""
    found = _find(status, key)
    having = frozenset[int]() if found is None else found.having
    return [server.name for server in status.servers if server.node not in having]


def check_drop(status: ClusterStatus, key: str, own: str, *, confirmed: bool) -> None:
    """Raise InvalidRequest if the key is unknown, or a server or client still needs it."""
    found = _find(status, key)
    if found is None:
        having = ", ".join(_fingerprints(status)) or "none"
        raise InvalidRequest(f"no server has the key {key}; their keys are: {having}")
    if len(status.keys) == 1:
        raise InvalidRequest(
            f"{key} is the only key; first run `distinv key add` and `distinv key use` with a "
            "new key"
        )
    if own == key:
        raise InvalidRequest(f"this client is using the key {key}; pass the new key with --key")
    if unreachable := _unreachable(status):
        raise InvalidRequest(
            f"{', '.join(unreachable)} cannot be reached, and {key} may be the only key there: "
            f"{_UNREACHABLE_ADVICE}"
        )
    if alone := _servers_with_no_other_key(status, found):
        raise InvalidRequest(
            f"{key} is the only key on {', '.join(alone)}; run `distinv key add` with another "
            "key first"
        )
    if found.sealed_by:
        raise InvalidRequest(
            f"the key {key} is still used for encryption by {', '.join(found.sealed_by)}; run "
            "`distinv key use` with another key first"
        )
    if found.clients and not confirmed:
        raise InvalidRequest(
            f"clients still use the key {key}: {found.clients_text}. Give them the new key or "
            "new credentials, or pass --yes to accept that they may lose access"
        )


def _servers_with_no_other_key(status: ClusterStatus, dropped: KeyStatus) -> list[str]:
    """Return the names of the servers that would have no key left."""
    having_another: set[int] = set()
    for key in status.keys:
        if key is not dropped:
            having_another |= key.having
    return [server.name for server in status.servers if server.node not in having_another]


def check_answers(answers: Sequence[KeyAnswer]) -> None:
    """Raise InvalidRequest if any server rejected the step."""
    rejections = [f"{answer.server_name}: {answer.refusal}" for answer in answers if answer.refusal]
    if rejections:
        raise InvalidRequest("; ".join(rejections))


def _fingerprints(status: ClusterStatus) -> list[str]:
    return [key.fingerprint for key in status.keys]


def _running(status: ClusterStatus) -> list[ServerStatus]:
    return [server for server in status.servers if server.role != UNREACHABLE]


def _unreachable(status: ClusterStatus) -> list[str]:
    return [server.name for server in status.servers if server.role == UNREACHABLE]


def _find(status: ClusterStatus, fingerprint: str) -> KeyStatus | None:
    return next((key for key in status.keys if key.fingerprint == fingerprint), None)
