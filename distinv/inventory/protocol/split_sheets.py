"""How the parts of a split count sheet are linked, which clients and servers must agree on.

Invariant: a sheet's key resolves to a receipt only if every line is recorded. The key belongs to a
*mark*, which records the first line, so a client that stops there leaves an accepted key. Whoever
resolves it must therefore follow the marks to the last part, which proves all earlier ones.
"""

import re
from collections.abc import Sequence
from hashlib import blake2b

from distinv.inventory.protocol.history import Effect, Kind

LAST_HALF = 1

_REASON = re.compile("split sheet [0-9a-f]{32}")


def reason_of_mark(fingerprint: bytes) -> str:
    """Return the reason that makes a command the mark of the sheet with this fingerprint."""
    return f"split sheet {fingerprint.hex()}"


def is_mark(effects: Sequence[Effect]) -> bool:
    """Return whether these are the effects of a mark."""
    return any(
        effect.kind == Kind.RECORD_COUNT and _REASON.fullmatch(effect.about.reason)
        for effect in effects
    )


def key_of_half(key: str, mark_seq: int, number: int) -> str:
    """Derive the key of half 0 or 1. `key` may have the maximum length, so no suffix fits."""
    digest = blake2b(key.encode(), digest_size=16).hexdigest()
    return f"sheet-{digest}-{mark_seq}-{number}"
