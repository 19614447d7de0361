"""Storage of session rows, and their contribution to the state digest."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator

from distinv.core.sessions import Session, decode_session, encode_session
from distinv.inventory.state.cells import contribution


class SessionRows:
    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database
        self._contributions: dict[int, int] = {}
        """Hash of each stored session row, by session id. Used to update the state digest."""

    def read(self) -> Iterator[Session]:
        """Yield all stored sessions; call this only once. Raises msgspec.DecodeError."""
        for session, body in self._database.execute("SELECT id, body FROM sessions"):
            self._contributions[session] = contribution("session", session, body)
            yield decode_session(session, body)

    def write(self, changed: Iterable[tuple[int, Session | None]]) -> int:
        """Write the changed sessions, and return the change to the digest.

        If a session's state is None, its row is deleted.
        """
        contributions, change = self._contributions, 0
        put, gone = [], []
        for session, state in changed:
            change -= contributions.pop(session, 0)
            if state is None:
                gone.append((session,))
                continue
            body = encode_session(state)
            contributions[session] = contribution("session", session, body)
            change += contributions[session]
            put.append((session, body))
        if gone:
            self._database.executemany("DELETE FROM sessions WHERE id = ?", gone)
        if put:
            self._database.executemany("REPLACE INTO sessions VALUES (?, ?)", put)
        return change
