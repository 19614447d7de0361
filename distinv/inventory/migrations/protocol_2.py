"""Stored rows and the details of rejections in the form of protocol 2.

Needed by: log entries of protocols 1 and 2.
"""

from typing import Any

import msgspec
from msgspec.structs import astuple

from distinv.inventory.protocol import history, outcomes

PROTOCOL_2_FIELDS: dict[type, int] = {
    history.KeyUse: 2,
    history.Reversed: 1,
    outcomes.ClosedState: 1,
    outcomes.CountLineRow: 4,
    outcomes.CountRow: 7,
    outcomes.CurrentLevel: 1,
    outcomes.CurrentVersion: 1,
    outcomes.ItemRow: 7,
    outcomes.LevelRow: 6,
    outcomes.LocationRow: 3,
    outcomes.OriginalSeq: 1,
    outcomes.ReservationRow: 8,
    outcomes.ShortageRow: 4,
    outcomes.Shortages: 1,
    outcomes.ThresholdRow: 3,
}
"""Field count of every struct that protocol 2 stores. Never change this table."""


def in_protocol_2(value: Any) -> Any:
    """Return plain data that encodes like the protocol 2 form of a value.

    Newer fields are removed from structs, and newer structs are replaced with None.
    """
    kind = type(value)
    if kind is tuple:
        return [in_protocol_2(each) for each in value]
    if not isinstance(value, msgspec.Struct):
        return value
    if kind not in PROTOCOL_2_FIELDS:
        return None
    fields = in_protocol_2(astuple(value)[: PROTOCOL_2_FIELDS[kind]])
    tag = kind.__struct_config__.tag
    return fields if tag is None else [tag, *fields]
