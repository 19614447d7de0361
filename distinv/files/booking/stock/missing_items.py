"""Name the items that keep their stock because a stock list lacks them."""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from distinv._util.messages import Message, join_messages
from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.errors import NotFound, PermissionDenied
from distinv.files.reading.rows.import_rows import ImportRow, key_of
from distinv.inventory.protocol.level_key import LevelKey

_ITEMS_SHOWN = 30


async def note_of_missing_items(backend: Backend, rows: Iterable[ImportRow]) -> Message | None:
    """Return a note about the items with stock at the list's locations, if the list lacks any."""
    listed = await backend.run_blocking(lambda: set(map(key_of, rows)))
    locations = sorted({location for _, location in listed})
    names: list[str] = []
    for location in locations:
        if len(names) > _ITEMS_SHOWN:
            break
        with suppress(NotFound, PermissionDenied):  # The list may create the location.
            for sku in await _missing_at(backend, location, listed):
                name = repr(sku)
                if len(locations) > 1:
                    name = Message("{sku!r} at {location!r}", sku=sku, location=location)
                names.append(name)
    if not names:
        return None
    if len(names) > _ITEMS_SHOWN:
        names[_ITEMS_SHOWN:] = ["…"]
    return _note(names)


def names_missing_items(note: str) -> bool:
    """Return whether a report's note comes from `note_of_missing_items`."""
    return isinstance(note, Message) and note.template == _note(()).template


def _note(names: Iterable[str]) -> Message:
    return Message(
        "these items have no quantity in the list, and keep their stock: {items}. If one is sold "
        "out, list it with 0",
        items=join_messages(", ", names),
    )


async def _missing_at(backend: Backend, location: str, listed: set[LevelKey]) -> list[str]:
    """Return the first SKUs that have stock at a location, and are not listed there."""
    skus = []
    async for level in paging.rows(backend, partial(query_builders.list_levels, location=location)):
        if level.on_hand and (level.sku, location) not in listed:
            skus.append(level.sku)
        if len(skus) > _ITEMS_SHOWN:
            break  # A list of one shelf must not cost a read of the whole inventory.
    return skus
