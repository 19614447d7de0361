"""Storage of session rows."""

from collections.abc import Iterable, Iterator

from distinv.core.sessions import Session, decode_session, encode_session
from distinv.inventory.database.contents import Database


class SessionRows:
    def __init__(self, database: Database) -> None:
        self._table = database.sessions
        self._hashes: dict[int, int] = {}
        """Hash of each stored session row, by session id. It saves reading a row to replace it."""

    def read(self) -> Iterator[Session]:
        """Yield all stored sessions; call this only once. Raises msgspec.DecodeError."""
        for session, body in self._table.scan():
            self._hashes[session] = self._table.hash_of((session, body))
            yield decode_session(session, body)

    def write(self, changed: Iterable[tuple[int, Session | None]]) -> None:
        """Write the changed sessions. If a session's state is None, its row is deleted."""
        table, hashes, known = self._table, self._hashes, {}
        for session, state in changed:
            if state is None:
                hashes.pop(session, None)
                table.delete((session,))
            elif session in hashes:
                known[session] = encode_session(state)
            else:
                row = session, encode_session(state)
                hashes[session] = table.hash_of(row)
                table.put([row])
        hashes.update(zip(known, table.update([*known.items()], [hashes[each] for each in known])))
