"""Export formats of common shop systems, as described in `systems.toml`."""

from __future__ import annotations

import tomllib
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cache
from importlib.resources import files
from typing import Any, Literal

from attrs import evolve, field, frozen

from distinv.errors import ConfigError
from distinv.files.suggesting.headings import matches
from distinv.files.words import heading_of
from distinv.layout import SkipRule


def _options(text: str | None) -> Sequence[str]:
    return () if text is None else tuple([heading_of(each) for each in text.split("|")])


def _markers(texts: Sequence[str]) -> Sequence[Sequence[str]]:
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

    A name that is not a role stands for a column that only `skip` refers to.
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
    skip: Sequence[Mapping[str, Any]] = ()
    """Rules like `SkipRule`, by column name. Only those with `items` apply to a list of items."""
    source: str = ""
    """The source that confirms the format. Without one, the format is only a suggestion."""

    def rules(self, labels: Mapping[str, Sequence[str]], *, has_amount: bool) -> Iterator[SkipRule]:
        """Yield the rules for a file. `labels` holds its headings for each column."""
        for rule in self.skip:
            parts = rule.get("when", {}), rule.get("unless", {})
            # A column that the file lacks is empty, but that alone is no reason to skip a row.
            needed = {name for part in parts for name, words in part.items() if words}
            when, unless = (
                {
                    label: tuple([word.strip() for word in words.split("|")])
                    for name, words in part.items()
                    for label in labels.get(name, ())
                }
                for part in parts
            )
            action = rule.get("action", "skip")
            applies = (has_amount or rule.get("items")) and {*needed, *parts[1]} <= {*labels}
            down, by = (
                tuple([labels[name][0] for name in rule.get(key, ()) if name in labels])
                for key in ("fill_down", "parent_by")
            )
            found = SkipRule(when=when, unless=unless, reason=rule["reason"], action=action)
            if applies and (when or unless or len(by) == 2):
                yield evolve(found, fill_down=down, parent_by=(by[0], by[1]) if by else None)

    def wrote(self, headings: Collection[str]) -> bool:
        """Return whether these normalized headings are those of this format."""
        codes = self.columns["sku"]
        if not all(any(name in headings for name in each) for each in (*self.markers, codes)):
            return False
        # Some markers are everyday words, but a file that has its own SKU column is not an export.
        groups = None if self.code_in == "brackets" else 1 if "sku" in headings else 2
        others = [name for name in headings if name not in codes and name not in self.ignored]
        roles = ("on_hand", "quantity", "location") if self.rest_are_locations else ()
        has_sku = any(matches("sku", name, groups) for name in others)
        return not has_sku and not any(matches(role, name) for role in roles for name in others)


@cache
def systems() -> Sequence[System]:
    """Return all known formats, in the order in which they are tried."""
    try:
        text = files(__package__).joinpath("systems.toml").read_text("utf-8")
    except FileNotFoundError as error:
        raise ConfigError(f"{error}; package this program with distinv's data files") from None
    return [System(**each) for each in tomllib.loads(text)["system"]]
