"""distinv: the stock of goods on a small cluster of servers, nothing sold twice or lost.

    from distinv import Cluster, InventoryClient, InventoryStore, InsufficientStock

`Cluster` is a server in this process, `InventoryClient` finds servers and asks them (blocking:
`distinv.sync.InventoryClient`), `InventoryStore` keeps an inventory in a file of its own. A name is
imported when it is first used, so that a program does not wait for what it does not need.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from distinv import calls
    from distinv.api.locations import LocationReopenedWarning
    from distinv.api.store import InventoryStore
    from distinv.client.client import InventoryClient
    from distinv.client.live import LiveStock
    from distinv.client.status import ClusterStatus, KnownServer, ServerStatus
    from distinv.config import Config, FaultSettings, Limits, Network, Timing
    from distinv.credentials.key_file import new_key
    from distinv.errors import (
        AlreadyExists,
        BadDatagram,
        ConfigError,
        CorruptLog,
        CountBelowCommitted,
        DistinvError,
        HistoryMismatch,
        IdempotencyKeyReused,
        IdentityInUse,
        InsufficientStock,
        InvalidLocation,
        InvalidQuantity,
        InvalidRequest,
        InvalidSku,
        ItemDiscontinued,
        ItemNotEmpty,
        LeaderUnreachable,
        LogLost,
        LogUnavailable,
        NoLeader,
        NoQuorum,
        NoServer,
        NotFound,
        OutcomeUnknown,
        Overloaded,
        PermissionDenied,
        PluginError,
        Rejected,
        ReservationClosed,
        ReservationExpired,
        StaleVersion,
        StorageError,
        TimedOut,
        TooManyKeys,
        TooManyLines,
        Unavailable,
        UnknownCount,
        UnknownItem,
        UnknownLocation,
        UnknownReservation,
        UpgradeNeeded,
        VersionMismatch,
        WatchCompacted,
        WrongEventLoop,
    )
    from distinv.model import (
        MAIN,
        AttributeValue,
        Change,
        ChangeLine,
        Count,
        CountLine,
        Cursor,
        Digest,
        ExportReport,
        ImportReport,
        Item,
        LedgerEntry,
        Level,
        LevelChange,
        Line,
        LineError,
        Lines,
        Location,
        LowStock,
        Page,
        Progress,
        Read,
        Receipt,
        Reservation,
        ReservationState,
        Shortage,
    )
    from distinv.partitions.client import PartitionedClient
    from distinv.partitions.finishing import FinishReport
    from distinv.plugins.hookspecs import hookimpl
    from distinv.plugins.manager import Plugins
    from distinv.runtime.cluster import Cluster

_HOMES = {
    "InventoryClient": "distinv.client.client",
    "ClusterStatus": "distinv.client.status",
    "KnownServer": "distinv.client.status",
    "ServerStatus": "distinv.client.status",
    "Config": "distinv.config",
    "FaultSettings": "distinv.config",
    "Limits": "distinv.config",
    "Network": "distinv.config",
    "Timing": "distinv.config",
    "AlreadyExists": "distinv.errors",
    "BadDatagram": "distinv.errors",
    "ConfigError": "distinv.errors",
    "CorruptLog": "distinv.errors",
    "CountBelowCommitted": "distinv.errors",
    "DistinvError": "distinv.errors",
    "IdempotencyKeyReused": "distinv.errors",
    "IdentityInUse": "distinv.errors",
    "InsufficientStock": "distinv.errors",
    "InvalidLocation": "distinv.errors",
    "InvalidQuantity": "distinv.errors",
    "InvalidRequest": "distinv.errors",
    "InvalidSku": "distinv.errors",
    "ItemDiscontinued": "distinv.errors",
    "ItemNotEmpty": "distinv.errors",
    "LeaderUnreachable": "distinv.errors",
    "NoLeader": "distinv.errors",
    "NoQuorum": "distinv.errors",
    "NoServer": "distinv.errors",
    "HistoryMismatch": "distinv.errors",
    "NotFound": "distinv.errors",
    "OutcomeUnknown": "distinv.errors",
    "Overloaded": "distinv.errors",
    "PermissionDenied": "distinv.errors",
    "PluginError": "distinv.errors",
    "Rejected": "distinv.errors",
    "ReservationClosed": "distinv.errors",
    "ReservationExpired": "distinv.errors",
    "StaleVersion": "distinv.errors",
    "StorageError": "distinv.errors",
    "TimedOut": "distinv.errors",
    "TooManyKeys": "distinv.errors",
    "TooManyLines": "distinv.errors",
    "Unavailable": "distinv.errors",
    "UnknownCount": "distinv.errors",
    "UnknownItem": "distinv.errors",
    "UnknownLocation": "distinv.errors",
    "UnknownReservation": "distinv.errors",
    "UpgradeNeeded": "distinv.errors",
    "VersionMismatch": "distinv.errors",
    "WatchCompacted": "distinv.errors",
    "WrongEventLoop": "distinv.errors",
    "LiveStock": "distinv.client.live",
    "LocationReopenedWarning": "distinv.api.locations",
    "InventoryStore": "distinv.api.store",
    "MAIN": "distinv.model",
    "AttributeValue": "distinv.model",
    "Change": "distinv.model",
    "ChangeLine": "distinv.model",
    "Count": "distinv.model",
    "CountLine": "distinv.model",
    "Cursor": "distinv.model",
    "Digest": "distinv.model",
    "ExportReport": "distinv.model",
    "ImportReport": "distinv.model",
    "Item": "distinv.model",
    "LedgerEntry": "distinv.model",
    "Level": "distinv.model",
    "LevelChange": "distinv.model",
    "Line": "distinv.model",
    "LineError": "distinv.model",
    "Lines": "distinv.model",
    "Location": "distinv.model",
    "LogLost": "distinv.errors",
    "LogUnavailable": "distinv.errors",
    "LowStock": "distinv.model",
    "Page": "distinv.model",
    "Progress": "distinv.model",
    "Read": "distinv.model",
    "Receipt": "distinv.model",
    "Reservation": "distinv.model",
    "ReservationState": "distinv.model",
    "Shortage": "distinv.model",
    "PartitionedClient": "distinv.partitions.client",
    "FinishReport": "distinv.partitions.finishing",
    "hookimpl": "distinv.plugins.hookspecs",
    "Plugins": "distinv.plugins.manager",
    "Cluster": "distinv.runtime.cluster",
    "new_key": "distinv.credentials.key_file",
}
"""Where each public name lives."""

__all__ = [
    "MAIN",
    "AlreadyExists",
    "AttributeValue",
    "BadDatagram",
    "Change",
    "ChangeLine",
    "Cluster",
    "ClusterStatus",
    "Config",
    "ConfigError",
    "CorruptLog",
    "Count",
    "CountBelowCommitted",
    "CountLine",
    "Cursor",
    "Digest",
    "DistinvError",
    "ExportReport",
    "FaultSettings",
    "FinishReport",
    "HistoryMismatch",
    "IdempotencyKeyReused",
    "IdentityInUse",
    "ImportReport",
    "InsufficientStock",
    "InvalidLocation",
    "InvalidQuantity",
    "InvalidRequest",
    "InvalidSku",
    "InventoryClient",
    "InventoryStore",
    "Item",
    "ItemDiscontinued",
    "ItemNotEmpty",
    "KnownServer",
    "LeaderUnreachable",
    "LedgerEntry",
    "Level",
    "LevelChange",
    "Limits",
    "Line",
    "LineError",
    "Lines",
    "LiveStock",
    "Location",
    "LocationReopenedWarning",
    "LogLost",
    "LogUnavailable",
    "LowStock",
    "Network",
    "NoLeader",
    "NoQuorum",
    "NoServer",
    "NotFound",
    "OutcomeUnknown",
    "Overloaded",
    "Page",
    "PartitionedClient",
    "PermissionDenied",
    "PluginError",
    "Plugins",
    "Progress",
    "Read",
    "Receipt",
    "Rejected",
    "Reservation",
    "ReservationClosed",
    "ReservationExpired",
    "ReservationState",
    "ServerStatus",
    "Shortage",
    "StaleVersion",
    "StorageError",
    "TimedOut",
    "Timing",
    "TooManyKeys",
    "TooManyLines",
    "Unavailable",
    "UnknownCount",
    "UnknownItem",
    "UnknownLocation",
    "UnknownReservation",
    "UpgradeNeeded",
    "VersionMismatch",
    "WatchCompacted",
    "WrongEventLoop",
    "calls",
    "hookimpl",
    "new_key",
]


def __getattr__(name: str) -> Any:
    if name == "__version__":
        value: Any = _version()
    elif name == "calls":
        value = import_module("distinv.calls")
    elif name in _HOMES:
        value = getattr(import_module(_HOMES[name]), name)
    else:
        raise AttributeError(f"module 'distinv' has no attribute {name!r}")
    globals()[name] = value
    return value


def _version() -> str:
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version("distinv")
    except PackageNotFoundError:  # run from its sources
        return "0"


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
