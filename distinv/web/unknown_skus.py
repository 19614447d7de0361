"""Finding all unknown SKUs of a request. The inventory's error names only the first one."""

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
    _, error_arguments = reason_of(error)
    named = [str(sku) for sku in error_arguments]
    structs = [part for part in parts.values() if isinstance(part, msgspec.Struct)]
    wanted = list(dict.fromkeys([*_skus_in(structs), *named]))
    missing = set(named)
    if wanted != named:
        with suppress(DistinvError), anyio.move_on_after(_TIMEOUT_S):
            unknown = await backend_of(client).query(query_builders.unknown(wanted))
            missing.update(unknown.skus)
    return [sku for sku in wanted if sku in missing]


def _skus_in(structs: list[msgspec.Struct]) -> Iterator[str]:
    """Yield the SKUs that must exist, which excludes those that the request itself creates."""
    created = set()
    for struct in structs:
        fields = msgspec.structs.asdict(struct)
        if struct.__struct_config__.tag == "put_item":
            created.add(fields["sku"])
        for sku in _skus_named(fields):
            if sku not in created:
                yield sku
        yield from _skus_in(fields.get("ops", []))
        yield from _skus_in(fields.get("parcels", []))


def _skus_named(fields: Mapping[str, Any]) -> list[str]:
    """Return the SKUs in the fields `sku`, `lines` and `shipped`, each of which has two forms."""
    sku = fields.get("sku") or []
    skus = [sku] if isinstance(sku, str) else [*sku]
    for name in "lines", "shipped":
        lines = fields.get(name) or []
        skus += lines if isinstance(lines, dict) else [line.sku for line in lines]
    return skus
