"""The idempotency keys that distinv derives itself, and that replay for any credential.

Any worker of a shop may resume an order or an import, so these keys do not belong to their first
user. Clients of earlier releases send them too, so they are recognized by their forms.
"""

import re

from distinv.inventory.protocol.commands import Command

_SHARED_KEY = re.compile(
    r"""
    checkout:[0-9a-f]{32}:[0-9]+\+*   # Checkout
    | .+\#[0-9a-f]{16}                # Till
    | import-order/.+                 # An imported order
    | undo-import/.+                  # The undo of an import
    | page-undo-[0-9]+                # An undo on the live page
    | distinv:.+                      # A step of a command that spans partitions
    """,
    re.VERBOSE | re.DOTALL,
)
_BATCH_KEY = re.compile(r"(?P<import_id>.+):[0-9]+[ab]*", re.DOTALL)


def has_shared_key(command: Command) -> bool:
    """Return whether a command's key replays for other credentials than the first one."""
    if _SHARED_KEY.fullmatch(command.key):
        return True
    batch = _BATCH_KEY.fullmatch(command.key)
    if batch is None:
        return False
    # A till's key `receipt:1001` has this form too, so a note must name the import. If the rows
    # have notes of their own, the importer takes the rejection as a replay instead.
    note = f"import {batch['import_id']}"
    return any(operation.about.note == note for operation in command.operations)
