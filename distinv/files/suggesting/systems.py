"""Export formats of common shop systems, as described in `systems.toml`."""

from __future__ import annotations

import tomllib
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from importlib.resources import files
from typing import Literal

from attrs import field, frozen

from distinv.errors import ConfigError
from distinv.files.suggesting.headings import heading_of, matches


def _options(text: str | None) -> Sequence[str]:
    return () if text is None else tuple([heading_of(each) for each in text.split("|")])


def _markers(texts: Iterable[str]) -> Sequence[Sequence[str]]:
    return [_options(text) for text in texts]


def _columns(columns: Mapping[str, str]) -> Mapping[str, Sequence[str]]:
    return {column: _options(text) for column, text in columns.items()}


@frozen(kw_only=True)
class System:
    """The export format of one shop system. Its texts are normalized with `heading_of`."""

    name: str
    """Name of the format as shown to the user, such as "a Magento stock source export"."""
    markers: Sequence[Sequence[str]] = field(converter=_markers)
    """Headings that identify the format, along with its SKU column. Each has alternatives."""
    columns: Mapping[str, Sequence[str]] = field(converter=_columns)
    """Candidate headings for each column. The first non-empty cell is used.

    Besides distinv's columns, there are `type` for the type of product, and `translation`, which
    is filled in rows that only translate another row.
    """
    subject: Literal["stock", "orders"] = "stock"
    ignored: Sequence[str] = field(default=None, converter=_options)
    """Headings that cannot change the result, although they may look as if they could."""
    by_location: Sequence[str] = field(default=None, converter=_options)
    """Heading prefixes that are followed by a location name, as in `inventory_Harbour`.

    If a location has several columns, the first non-empty cell is used.
    """
    rest_are_locations: bool = False
    """Whether every other heading is the name of a location."""
    code_in: Literal["cell", "brackets", "bar"] = "cell"
    """Format of the SKU cell: `SKU` (cell), `[SKU] Name` (brackets) or `SKU | Name` (bar)."""
    has_lots: bool = False
    """Whether several lines for the same level are added up."""
    stockless: Sequence[str] = field(default=None, converter=_options)
    """Types of products that never have stock."""
    parents: Sequence[str] = field(default=None, converter=_options)
    """Types of products that hold the stock of their variants if they have a quantity."""
    untracked: Sequence[str] = field(default=None, converter=_options)
    """Values of the `tracked` column that mean "no". If there are any, all others mean "yes"."""
    no_quantity: Sequence[str] = field(default=None, converter=_options)
    """Words in the quantity column of a product that has no stock level of its own."""

    def wrote(self, headings: Collection[str]) -> bool:
        """Return whether these normalized headings are those of this format."""
        codes = self.columns["sku"]
        if not all(any(name in headings for name in each) for each in (*self.markers, codes)):
            return False
        # Some markers are everyday words, but a file that has its own SKU column is not an export.
        groups = None if self.code_in == "brackets" else 1 if "sku" in headings else 2
        for name in headings:
            if name not in codes and name not in self.ignored:
                if matches("sku", name, groups):
                    return False
                if self.rest_are_locations and any(
                    matches(column, name) for column in ("on_hand", "quantity", "location")
                ):
                    return False
        return True


@cache
def systems() -> Sequence[System]:
    """Return all known formats, in the order in which they are tried."""
    try:
        text = files(__package__).joinpath("systems.toml").read_text("utf-8")
    except FileNotFoundError as error:
        raise ConfigError(f"{error}; package this program with distinv's data files") from None
    return [System(**each) for each in tomllib.loads(text)["system"]]
