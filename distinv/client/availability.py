"""Log messages and errors that explain which server this client uses, or why it has none."""

import json
import logging
import re
from typing import NamedTuple

from distinv._util.hosts import format_address
from distinv.client.routing.servers import Server, host_and_port
from distinv.errors import (
    DistinvError,
    HistoryMismatch,
    LeaderUnreachable,
    NoLeader,
    NoQuorum,
    NoServer,
    Overloaded,
    PermissionDenied,
    TimedOut,
    VersionMismatch,
)
from distinv.transport.api import Address
from distinv.wire.events import Notice

WARN_AFTER_US = 2_000_000
"""Minimum duration of an outage before it is logged. An election takes less time."""

CHECK_INTERVAL_US = 100_000
"""Interval between checks of whether the connection state has changed since it was logged."""

RETRY_AFTER = 0.1
"""Seconds that a caller is asked to wait after `Overloaded`."""

NO_SERVER_ADVICE = (
    "Start a server with `distinv serve`, or check the cluster name, the key and the "
    "addresses (`servers=` or `--servers`). Run `distinv doctor` to find the cause."
)


def _address_in(text: str) -> str | None:
    """Return "HOST:PORT" if the text looks like an address or a URL."""
    _, scheme, rest = text.strip().rpartition("://")
    address = rest.partition("/")[0]
    if re.fullmatch(r"\S+:\d+", address):
        return address
    if scheme or re.fullmatch(r"localhost|\d+(\.\d+){3}", address):
        return f"{address}:PORT"
    return None


def _advice_for(cluster_name: str) -> str:
    """Return what to do if no server of this cluster answers."""
    addresses = [_address_in(part) for part in cluster_name.split(",")]
    if not all(addresses):
        return NO_SERVER_ADVICE
    return (
        "The cluster's name looks like an address. Pass the name and the addresses separately, as "
        f'in `InventoryClient("shop", servers={json.dumps(addresses)})`. {NO_SERVER_ADVICE}'
    )


class ConnectionProblems:
    """Records connection problems while the client has no server, and turns them into errors for
    callers.
    """

    def __init__(self, cluster_name: str, *, has_key: bool) -> None:
        """Create the record of problems. `has_key` is true if the client has a key or a
        credential.
        """
        self._cluster_name = cluster_name
        self._has_key = has_key
        self._denied: Notice | None = None
        self._foreign: str = ""
        self.other_history: Address | None = None
        """Address of a server that has the same cluster name but a different history.

        If no other server answers, calls fail with an error that names this address.
        """
        self._has_other_id = False
        """Whether the server at `other_history` belongs to a cluster with another id."""
        self.denied_since: int | None = None
        """Time when a server first rejected the client's key or protocol version."""

    def note(self, notice: Notice, now: int) -> None:
        if notice.kind not in ("wrong_key", "other_account", "version_mismatch"):
            return
        if notice.kind == "wrong_key" and not notice.rejected:
            return  # This may be a late reply to an earlier client that used the same address.
        self._denied = notice
        if self.denied_since is None:
            self.denied_since = now

    def foreign(self, address: Address, cluster_id: int) -> None:
        """Record that a different cluster with the same name has answered."""
        where = format_address(address)
        self._foreign = f" Another cluster of this name ({cluster_id:016x}) answers at {where}."

    def on_missing_changes(self, address: Address | None) -> None:
        """Record that a server of this client's cluster has failed the history check."""
        self.other_history = address
        self._has_other_id = False

    def on_new_cluster(self, address: Address) -> None:
        """Record that a cluster with another id seems to have replaced this client's cluster."""
        self.other_history = address
        self._has_other_id = True

    def clear(self) -> None:
        """Forget the recorded problems, because a server has accepted this client."""
        self._denied = None
        self._foreign = ""
        self.denied_since = None

    def unavailable(self, reason: str, *, connected: bool, attempts: str = "") -> DistinvError:
        """Return the error for a call that no server has accepted.

        `attempts` is a sentence that says where the client has looked for servers.
        """
        if self.other_history is not None and not (connected and reason):
            return self._mismatch(self.other_history)
        if connected:
            return self._not_served(reason)
        if self._denied is None:
            return NoServer(
                f"No server of the cluster {self._cluster_name!r} answers.{attempts} "
                f"{_advice_for(self._cluster_name)}{self._foreign}"
            )
        return self._error_for(self._denied)

    def _mismatch(self, address: Address) -> HistoryMismatch:
        cluster = f"The cluster {self._cluster_name!r} at {format_address(address)}"
        if self._has_other_id:
            # The client cannot continue there even if nothing is missing. A staging copy looks the
            # same as a planned move, and the original servers may only be unreachable.
            return HistoryMismatch(
                f"{cluster} has a different id than the cluster that this client was using, whose "
                "servers do not answer. It was moved to another log, restored from a backup, "
                f"recovered or created separately.{self._foreign} If that was intended, restart "
                "this client. A move loses nothing if its backup was taken after the last change. "
                "Otherwise, check the orders confirmed since the backup."
            )
        return HistoryMismatch(
            f"{cluster} lacks changes that this client has seen. It was restored from a backup, or "
            "is a copy of another cluster. No reachable server has the missing "
            f"changes.{self._foreign} If the restore was intended, restart this client, and check "
            "the orders confirmed since the backup."
        )

    def rejection_from(self, address: Address | None) -> DistinvError | None:
        """Return the error for the latest rejection of this client, if it came from `address`."""
        denied = self._denied
        if denied is None or address is None or denied.address != host_and_port(address):
            return None
        return self._error_for(denied)

    def _error_for(self, denied: Notice) -> DistinvError:
        where = format_address(denied.address)
        detail = f" ({denied.detail})" if denied.detail else ""
        if denied.kind == "version_mismatch":
            return VersionMismatch(
                f"The server at {where} uses an incompatible protocol version{detail}."
            )
        if denied.kind == "other_account":
            return PermissionDenied(f"The server at {where} refuses this account: {denied.detail}.")
        if not self._has_key:
            return PermissionDenied(
                f"The server at {where} has a cluster key, and this client has none. Provide the "
                "key or a credential with `key=`, `--key FILE` or the DISTINV_KEY environment "
                "variable."
            )
        return PermissionDenied(
            f"The server at {where} has another cluster key{detail}. If the key was changed, or "
            "this file belongs to another cluster, get a new key or credential."
        )

    def _not_served(self, reason: str) -> DistinvError:
        if reason in ("no_leader", "not_leader"):
            return NoLeader()
        if reason == "overloaded":
            return Overloaded(retry_after=RETRY_AFTER)
        return NoQuorum() if reason == "no_quorum" else TimedOut()


def unreachable(leader: Server, current: Server | None) -> DistinvError:
    """Return the error for a call that needs the leader, which this client cannot reach."""
    at = "" if leader.address is None else f" at {format_address(leader.address)}"
    other = "other servers are" if current is None else f"{_name(current)} is"
    advice = (
        "This request cannot be forwarded: connect to the leader, or through a load balancer that "
        "spreads connections over all servers."
        if leader.is_hidden
        else "Check for a firewall or routing problem."
    )
    return LeaderUnreachable(
        f"This client cannot reach the leader {_name(leader)}{at}, although {other} reachable. "
        f"{advice}"
    )


class ConnectionState(NamedTuple):
    """The state of a client's connection to its cluster. Changes to this state are logged."""

    current: Server | None
    """The current server, or None if no server answers."""
    leader: Server | None
    """The reported leader, or None."""
    reached: bool
    """Whether the leader answers this client."""
    shared_log: bool = False
    """Whether the cluster uses a shared log.

    If so, `leader` refers to the current server, as long as that server is ready.
    """


class ConnectionLog:
    """Produces one log message for each change in the connection state."""

    def __init__(self, cluster_name: str) -> None:
        self.next_check_at = 0
        """Time of the next check."""
        self._cluster = f"the cluster {cluster_name!r}"
        self._state: ConnectionState | None = None
        self._since = 0
        self._logged = False
        self._last_message = ""

    def check(self, state: ConnectionState, now: int) -> tuple[int, str] | None:
        """Return the level and text of the message to log, or None if there is nothing new."""
        if state != self._state:
            self._state, self._since, self._logged = state, now, False
        if not self._logged and not state.reached and now - self._since < WARN_AFTER_US:
            return None
        self.next_check_at = now + CHECK_INTERVAL_US
        if self._logged:
            return None
        self._logged = True
        level, line = self._describe(state)
        if line == self._last_message:
            return None
        self._last_message = line
        return level, line

    def _describe(self, state: ConnectionState) -> tuple[int, str]:
        current, leader, reached, shared_log = state
        if shared_log and current is not None:
            if reached:
                return logging.INFO, f"{_name_and_address(current)} serves {self._cluster}"
            return (
                logging.WARNING,
                f"{_name_and_address(current)} is waiting for the shared log of {self._cluster}",
            )
        if reached and leader is not None:
            return (
                logging.INFO,
                f"{_name_and_address(leader)} leads {self._cluster} and is reachable",
            )
        if current is None:
            return logging.WARNING, f"no server of {self._cluster} answers"
        if leader is None:
            return (
                logging.WARNING,
                f"{self._cluster} has no leader; connected to {_name_and_address(current)}",
            )
        return logging.WARNING, (
            f"{_name_and_address(leader)} leads {self._cluster} but is unreachable from this "
            f"client; connected to {_name_and_address(current)}"
        )


def _name_and_address(server: Server) -> str:
    name = _name(server)
    return name if server.address is None else f"{name} at {format_address(server.address)}"


def _name(server: Server) -> str:
    return server.name or f"{server.node:016x}"
