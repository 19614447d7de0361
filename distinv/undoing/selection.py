"""The commands to undo, and the marks by which `distinv undo` recognizes its own."""

import secrets
from datetime import datetime
from typing import NamedTuple

from attrs import frozen

from distinv.api import query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand
from distinv.api.history.reading import archived_to, is_archived, read_command
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.commands import Metadata
from distinv.model import datetime_of

ABOUT = Metadata(note="distinv undo")
_KEY_PREFIX = "distinv-undo:"


class Leftover(NamedTuple):
    """A part of a command that is not taken back."""

    seq: int
    reason: str
    """A message that names the change, the cause and the remedy."""


def new_key() -> str:
    return _KEY_PREFIX + secrets.token_hex(12)


def is_own(command: PastCommand) -> bool:
    return command.key.startswith(_KEY_PREFIX)


@frozen
class Selection:
    """A command is selected if it meets all the conditions that are set."""

    seqs: frozenset[int] = frozenset()
    since: int | datetime | None = None
    until: int | datetime | None = None
    actor: str | None = None

    def includes(self, command: PastCommand) -> bool:
        # An expiry has no operations. The steps of an earlier undo are left out, or else a repeated
        # `--since` would undo them.
        if not command.operations or is_own(command):
            return False
        if self.seqs and command.seq not in self.seqs:
            return False
        if self.actor is not None and command.actor != self.actor:
            return False
        if self.since is not None and _compare(command, self.since) < 0:
            return False
        return self.until is None or _compare(command, self.until) <= 0

    async def start(self, backend: Backend) -> int | None:
        """Return a readable seq that precedes all selected commands, or None if there are none."""
        if self.seqs:
            for seq in sorted(self.seqs):
                if await read_command(backend, seq) is not None:
                    return seq - 1
            return None
        assert self.since is not None, "a selection needs seqs or a start"
        # The ledger lists only movements, so other commands can follow its last earlier entry.
        until = max(0, self.since - 1) if isinstance(self.since, int) else self.since
        query = query_builders.ledger(until=until, newest_first=True, limit=1)
        horizon = await archived_to(backend)
        try:
            earlier = await backend.query(query)
        except InvalidRequest:  # The start is archived, lost in a restore, or not reached yet.
            return horizon
        for entry in earlier:
            # `until` is inclusive. An entry at exactly `since` may follow other selected commands
            # of the same time, so it is no safe start.
            if not isinstance(self.since, datetime) or entry.at < self.since:
                return max(horizon, entry.seq - 1)
        return horizon

    async def reaches_archive(self, backend: Backend) -> bool:
        """Return whether `since` lies in archived history."""
        if isinstance(self.since, datetime):
            return await is_archived(backend, time_us_of(self.since))
        return self.since is not None and max(self.since, 1) <= await archived_to(backend)


def _compare(command: PastCommand, bound: int | datetime) -> float:
    """Return a number that is negative if the command is before the bound, and 0 if it is at it."""
    if isinstance(bound, int):
        return command.seq - bound
    return (datetime_of(command.time_us) - bound).total_seconds()
