"""Responses in a format that older clients can read.

Clients of releases up to 0.3 need this module.

Responses are converted as they are sent, so that the replicated state does not depend on the
client's version.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from distinv.server.store.machine import Machine
from distinv.wire.messages import (
    Answer,
    Reply,
    RequestNotAppended,
)
from distinv.wire.versions import Since

_REASONS_SINCE = {"permission_denied": Since.CLAIMS, "store_damaged": Since.ROW_CHECKSUMS}


def for_protocol(protocol: int, message: Any, machine: Machine) -> Any:
    """Return the message, converted to a client's protocol version if necessary."""
    kind = type(message)
    # A reason that the client does not know becomes a final rejection that it does know.
    if kind is RequestNotAppended and protocol < _REASONS_SINCE.get(message.reason, 0):
        return replace(message, reason="invalid_request")
    if kind is Reply and protocol < Since.MARKS:
        return replace(message, result=machine.result_for_protocol_2(message.result))
    if kind is Answer and protocol < Since.MARKS:
        return replace(message, result=machine.query_result_for_protocol_2(message.result))
    return message
