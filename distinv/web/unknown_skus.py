"""Finding all unknown SKUs of a request. The inventory's error names only the first one."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import anyio
import msgspec

from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.client.client import InventoryClient
from distinv.errors import DistinvError, UnknownItem
from distinv.inventory.protocol.rejections import reason_of

_TIMEOUT_S = 2


async def unknown_skus(
    client: InventoryClient, error: UnknownItem, parts: Mapping[str, Any]
) -> list[str]:
    """Return the unknown SKUs, in the order of the request.

    `parts` holds the request's `query` and `body`. If the catalog cannot be read, for example with
    a credential that lacks the right, the result has only the SKU that the error names.
    """
    named = [str(sku) for sku in reason_of(error)[1]]
    structs = [each for each in parts.values() if isinstance(each, msgspec.Struct)]
    wanted = list(dict.fromkeys([*_skus_in(structs), *named]))
    missing = set(named)
    if wanted != named:
        with suppress(DistinvError), anyio.move_on_after(_TIMEOUT_S):
            missing.update((await backend_of(client).query(query_builders.unknown(wanted))).skus)
    return [sku for sku in wanted if sku in missing]


def _skus_in(structs: list[msgspec.Struct]) -> Iterator[str]:
    """Yield the SKUs that must exist, which excludes those that the request itself creates."""
    created = set()
    for each in structs:
        fields = msgspec.structs.asdict(each)
        if each.__struct_config__.tag == "put_item":
            created.add(fields["sku"])
        sku, lines = fields.get("sku") or [], fields.get("lines") or ()
        skus = [sku] if isinstance(sku, str) else [*sku]
        skus += lines if isinstance(lines, dict) else [line.sku for line in lines]
        yield from (sku for sku in skus if sku not in created)
        yield from _skus_in(fields.get("ops", []))
