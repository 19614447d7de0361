"""Find the lines that only sum up the variations of a listing."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator


def parent_lines(lines: Iterable[tuple[int, str, str]]) -> Iterator[int]:
    """Yield the parents among lines with a SKU, which are given as (number, listing, options).

    A parent has no options, or all those of its variations: `Size=S;M` for `Size=S` and `Size=M`.
    """
    listings: dict[str, dict[int, set[str]]] = {}
    for line, listing, text in lines:
        words = {word.strip() for word in re.split("[=;|]", text)} - {""}
        if listing.isalnum():
            listings.setdefault(listing, {})[line] = words
        elif re.search(r"=[^=;|]+;[^=;|]+(?:[;|]|$)", text):  # A spreadsheet has rounded the id.
            yield line
    for options in listings.values():
        if len(options) > 1 and (every := set[str]().union(*options.values())):
            yield from [line for line, words in options.items() if words in (every, set())][:1]
