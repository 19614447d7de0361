"""The state machine of an `InventoryStore`."""

from functools import cache
from pathlib import Path

from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.contents import Database
from distinv.wire.batch import ClusterSettings


class LocalMachine(StateMachine):
    """A state machine that commits every command, so that a copy of its store is complete."""

    _has_set_bookmark = False

    @staticmethod
    @cache
    def template(settings: ClusterSettings) -> Database:
        """Return an unused store with these settings, whose copies need no migration."""
        machine = LocalMachine(durable=True)
        machine._apply_settings(settings, index=0)
        machine._changed = True
        machine.flush()
        return machine._database

    def set_bookmark(self, name: str, seq: int) -> None:
        """The next commit stores the bookmark, so that it costs no sync of its own."""
        self.bookmarks[name] = seq
        self._has_set_bookmark = True

    def close(self) -> None:
        if self._has_set_bookmark:
            self._changed = True
        super().close()

    def check_in_place(self) -> None:
        with self._connection.guard():
            self._connection.check_in_place()

    @property
    def has_open_transaction(self) -> bool:
        self._connection.check_usable()
        return self._database.in_transaction

    def checkpoint(self) -> bool:
        return self._connection.checkpoint()

    def copy_to(self, path: Path) -> None:
        self._connection.copy_to(path)

    def roll_back(self, kept_index: int) -> None:
        """Discard the uncommitted entries after `kept_index`, and rebuild the state in memory.

        This works wherever an exception has interrupted the machine, even within this method.
        Raises StorageError if the store itself has failed or is closed.
        """
        self._connection.forget_interruption()
        with self._connection.guard():
            self._database.rollback()
            self._load()
            kept = range(self.position.index + 1, kept_index + 1)
            self._unflushed = [
                (entry, rejected) for entry, rejected in self._unflushed if entry.index in kept
            ]
            self._new_keys = {
                index: keys for index, keys in self._new_keys.items() if index in kept
            }
            self._changed = False
            self._digest = None
            for entry, rejected in self._unflushed:
                self._apply(entry, rejected, build_results=False)
