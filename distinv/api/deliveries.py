"""Ask the servers whether they would refuse a delivery; see `inventory.apply.delivery_checks`.

A preview needs this, and so does a delivery with `happened=True`, which they would not check.
"""

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest, NotFound, Rejected
from distinv.inventory.protocol.commands import Receive, ReceiveAgainst


async def refusal_of(
    backend: Backend, delivery: Receive | ReceiveAgainst, key: str = ""
) -> Rejected | None:
    """Return the error that a delivery would get without `happened`, for a rule of protocol 12.

    This does not look the key up, so the caller must rule out a retry.
    """
    if backend.is_partitioned:  # The query needs a single history.
        return None
    try:
        await backend.query(query_builders.delivery_checks(delivery, key, backend.clock_us()))
    except InvalidRequest:  # Servers of 3.0 have neither the query nor the rules.
        return None
    except NotFound:  # The command itself will say which item, location or record is unknown.
        return None
    except Rejected as refusal:
        return refusal
    return None
