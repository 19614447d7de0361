"""How long a cluster remembers idempotency keys, given its limits and its protocol.

Invariant: the lifetime depends only on the settings in the log, so it changes at the same entry on
every server. A key that has expired before such a change stays expired; see `KeyTable.pin_expired`.
"""

from distinv._util.field_types import NUMBER_MAX
from distinv.config import KEYS_KEPT_LEAST_US, KEYS_KEPT_NOT_SET, NO_KEY_LIMIT, SharedLimits
from distinv.wire.versions import Since

UNTIL_ARCHIVED = NUMBER_MAX
"""The lifetime of keys that never expire. `keys_kept_us=math.inf` has this value too."""


def key_lifetime_us(limits: SharedLimits, protocol: int) -> int:
    """Return the log time after which a key expires."""
    if limits.keys_kept_us != KEYS_KEPT_NOT_SET:
        return limits.keys_kept_us
    if protocol < Since.LASTING_KEYS:
        return KEYS_KEPT_LEAST_US
    if limits.keys_max < NO_KEY_LIMIT:  # Without expiry, the cluster would fill up.
        return KEYS_KEPT_LEAST_US
    return UNTIL_ARCHIVED


def archivable_age_us(limits: SharedLimits, protocol: int) -> int:
    """Return the age from which a command may be archived, which also forgets its key."""
    lifetime_us = key_lifetime_us(limits, protocol)
    if protocol >= Since.LASTING_KEYS and lifetime_us == UNTIL_ARCHIVED:
        return KEYS_KEPT_LEAST_US
    return lifetime_us
