"""Export formats of common shop systems, as described in `systems.toml`."""

import tomllib
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cache
from importlib.resources import files
from typing import Any, Literal

from attrs import field, frozen

from distinv._util.messages import Message
from distinv.errors import ConfigError
from distinv.files.reading.rows.known_headings import matches
from distinv.files.words import heading_of
from distinv.layout import Layout, SkipRule


def _alternatives(text: str | None) -> Sequence[str]:
    """Return the normalized headings in a text such as `Title | Titel`."""
    if text is None:
        return ()
    return tuple(map(heading_of, text.split("|")))


def _markers(texts: Sequence[str]) -> Sequence[Sequence[str]]:
    return [_alternatives(text) for text in texts]


def _columns(columns: Mapping[str, str]) -> Mapping[str, Sequence[str]]:
    return {column: _alternatives(text) for column, text in columns.items()}


@frozen(kw_only=True)
class RemovalRule:
    """The statuses of a line that was removed from its order, but is still exported.

    Such a line is `waiting`, although its order and another of its lines are `shipped`.
    """

    order_column: str = field(converter=heading_of)
    line_column: str = field(converter=heading_of)
    shipped: str = field(converter=heading_of)
    waiting: str = field(converter=heading_of)
    needs_shipping_column: str = field(converter=heading_of)
    """A line with a no in this column can stay `waiting`, although it is sold."""


def _removal_rule(fields: Mapping[str, str] | None) -> RemovalRule | None:
    return None if fields is None else RemovalRule(**fields)


@frozen(kw_only=True)
class Naming:
    """The headings from which the full name `Title - Variant / Variant` of a row is built."""

    title: Sequence[str] = field(converter=_alternatives)
    variant: Sequence[str] = field(default=None, converter=_alternatives)
    """These headings are written without their numbers, so `Option Value` matches three."""
    no_variant: Sequence[str] = field(default=None, converter=_alternatives)
    """The cells that stand for a product without variants."""
    product: Sequence[str] = field(default=None, converter=_alternatives)
    """The headings of the product's id."""
    lists_choices: bool = False
    """Whether the row with the title is the product itself, and lists all its variants."""
    is_guess: bool = False
    """Whether the headings are merely usual, so that the shop may know the item by its title."""


def _naming(fields: Mapping[str, Any] | None) -> Naming | None:
    return None if fields is None else Naming(**fields)


@frozen(kw_only=True)
class ForSale:
    """The rule of a stock list that shows what is for sale, and so lacks the orders that wait."""

    reference: str
    """The reference of the list's figures, by which a later import of orders finds them."""
    orders: str | None
    """The name of the format of those orders. It is "" for unknown formats, and None for all."""
    lacks_owed_goods: bool = False
    """Whether the shop's figures go below 0, so that such a list replaces any shortfall."""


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
    ignored: Sequence[str] = field(default=None, converter=_alternatives)
    """Headings that cannot change the result, although they may look as if they could."""
    by_location: Sequence[str] = field(default=None, converter=_alternatives)
    """Heading prefixes that are followed by a location name, as in `inventory_Harbour`.

    If a location has several columns, the first non-empty cell is used.
    """
    rest_are_locations: bool = False
    """Whether every other heading is the name of a location."""
    lists_all_headings: bool = False
    """Whether a further heading, such as a location that the user has added, rules the format out.

    All headings must then be among `columns` and `ignored`.
    """
    code_in: Literal["cell", "brackets", "bar"] = "cell"
    """Format of the SKU cell: `SKU` (cell), `[SKU] Name` (brackets) or `SKU | Name` (bar)."""
    has_lots: bool = False
    """Whether several lines for the same level are added up."""
    has_summaries: bool = False
    """Whether a line without an item only adds up the other lines of its order."""
    is_unquoted: bool = False
    """Whether a quotation mark is ordinary text, if the cells are separated by tabs."""
    units_to_ship: Sequence[str] = field(default=None, converter=_alternatives)
    """The headings of those status columns that count the units which have not left yet."""
    skip: Sequence[Mapping[str, Any]] = ()
    """Rules like `SkipRule`, by column name. Only those with `items` apply to a list of items."""
    removal: RemovalRule | None = field(default=None, converter=_removal_rule)
    naming: Naming | None = field(default=None, converter=_naming)
    """Without this, the role `name` has the name of a row that lacks a SKU."""
    for_sale: ForSale | None = None
    """Without this, a stock list shows the shelf."""
    web_shop: Literal["Shopify", "WooCommerce"] | None = None
    """The web shop that also imports stock in this format."""
    untracked: str | None = None
    """The word that this web shop writes in place of a figure that it does not keep."""
    states: Mapping[str, Sequence[str]] = field(factory=dict)
    """The exact headings of each of its figures, if it has several. Older exports come last."""
    source: str | None = None
    """The source that confirms the format. Without one, the format is only a suggestion."""

    def rules(self, labels: Mapping[str, Sequence[str]], *, has_amount: bool) -> Iterator[SkipRule]:
        """Yield the rules for a file. `labels` holds its headings for each column."""
        for rule in self.skip:
            is_relevant = has_amount or rule.get("items")
            if is_relevant and (skip_rule := _rule_for_file(rule, labels)):
                yield skip_rule

    def wrote(self, headings: Collection[str]) -> bool:
        """Return whether these normalized headings are those of this format."""
        return self.has_markers_in(headings) and not self._has_foreign_columns(headings)

    def has_markers_in(self, headings: Collection[str]) -> bool:
        for alternatives in (*self.markers, self.columns["sku"]):
            if not any(name in headings for name in alternatives):
                return False
        return True

    def _has_foreign_columns(self, headings: Collection[str]) -> bool:
        """Return whether a file has a key column that this format would overlook or misread.

        Some markers are everyday words, so a hand-made file may happen to have them too.
        """
        if self.lists_all_headings:
            unlisted = set(headings).difference(self.ignored, *self.columns.values())
            return any(unlisted)  # A column without a heading does not count.
        if self.code_in == "brackets":
            sku_groups = None  # Even a vague heading for a SKU is better than `Product`.
        elif "sku" in headings:
            sku_groups = 1  # Only another heading with "SKU" is a rival.
        else:
            sku_groups = 2  # So is one like `Item code`.
        for name in headings:
            if name in self.columns["sku"] or name in self.ignored:
                continue
            if matches("sku", name, groups=sku_groups):
                return True
            if self.rest_are_locations and _is_quantity_or_location(name):
                return True
        return False


def _is_quantity_or_location(heading: str) -> bool:
    """Return whether a heading is like `Qty` or `Store`, and so must not become a location."""
    return any(matches(role, heading) for role in ("on_hand", "quantity", "location"))


def _rule_for_file(rule: Mapping[str, Any], labels: Mapping[str, Sequence[str]]) -> SkipRule | None:
    """Rewrite a system's rule with a file's headings. Return None if the file lacks its columns."""
    when = rule.get("when", {})
    unless = rule.get("unless", {})
    # A column that the file lacks is empty, so a test for an empty cell can do without it.
    required = {name for name, words in when.items() if words}.union(unless)
    if not required.issubset(labels):
        return None
    parent_by = _first_labels(rule.get("parent_by", ()), labels)
    skip_rule = SkipRule(
        when=_words_by_label(when, labels),
        unless=_words_by_label(unless, labels),
        reason=rule["reason"],
        action=rule.get("action", "skip"),
        fill_down=_first_labels(rule.get("fill_down", ()), labels),
        parent_by=(parent_by[0], parent_by[1]) if len(parent_by) == 2 else None,
    )
    return skip_rule if skip_rule.headings else None  # Without a test, it would match every row.


def _words_by_label(
    tests: Mapping[str, str], labels: Mapping[str, Sequence[str]]
) -> dict[str, tuple[str, ...]]:
    """Turn a system's `{"type": "a | b"}` into a file's `{"Product Type": ("a", "b")}`.

    A saved layout knows nothing of the system, so its rules must name the file's own headings.
    """
    words_by_label = {}
    for name, words in tests.items():
        for label in labels.get(name, ()):
            words_by_label[label] = tuple([word.strip() for word in words.split("|")])
    return words_by_label


def _first_labels(names: Sequence[str], labels: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
    """Return the preferred heading of each of these columns that the file has."""
    return tuple([labels[name][0] for name in names if name in labels])


@cache
def systems() -> Sequence[System]:
    """Return all known formats, in the order in which they are tried."""
    try:
        text = files(__package__).joinpath("systems.toml").read_text("utf-8")
    except FileNotFoundError as error:
        problem = Message(
            "{cause}; package this program with distinv's data files", cause=str(error)
        )
        raise ConfigError(problem) from None
    data = tomllib.loads(text)
    for fields in data["system"]:
        fields["naming"] = data["naming"].get(fields.get("naming"))
        if "for_sale" in fields:
            fields["for_sale"] = ForSale(**data["for_sale"][fields["for_sale"]])
    return [System(**fields) for fields in data["system"]]


def known_for_sale(layout: Layout) -> ForSale | None:
    """Return the rule of a known export of what is for sale, unless another column is read."""
    headings = set(map(heading_of, layout.columns))
    figures = [heading_of(label) for label in layout.stock_headings]
    for system in systems():
        if figures and system.for_sale and system.has_markers_in(headings):
            has_locations = system.rest_are_locations and system.wrote(headings)
            if has_locations or figures[0] in system.columns.get("on_hand", ()):
                return system.for_sale
    return None
