"""Idempotency keys that were stored with their quotes.

Needed by: stores with keys from the HTTP server of release 0.2. A retry would book twice.
"""

from distinv.client.client import InventoryClient
from distinv.web.idempotency import is_stored, unquoted


def quoted(key: str) -> str:
    return '"{}"'.format(key.replace("\\", "\\\\").replace('"', '\\"'))


async def key_to_use(client: InventoryClient, sent: str, *, is_import: bool = False) -> str:
    """Return the idempotency key without its surrounding quotes.

    As an exception, return the quoted key if an older release already stored it with the quotes. A
    retry is then still recognized.
    """
    key = unquoted(sent)
    if key != sent:
        # An import stores a key for each batch. If the import has run, the key of batch 0 or batch
        # 1 exists.
        for stored in (f"{sent}:0", f"{sent}:1") if is_import else (sent,):
            if await is_stored(client, stored):
                return sent
    return key
