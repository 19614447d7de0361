"""Classify the items and locations in a file as known, new or probably mistyped."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from unicodedata import normalize

from distinv.credentials import Claims
from distinv.errors import (
    ItemDiscontinued,
    PermissionDenied,
    UnknownItem,
    UnknownLocation,
)
from distinv.files.questions import answer, asking
from distinv.files.reading.cell_formats import clean, describe_damage, folded, is_blank, is_total
from distinv.files.reading.table import Table
from distinv.files.words import NO, YES
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.model import MAIN, Answer, Location, Question

Problem = tuple[str, str | Question]
"""An error code, and its message or question."""

_CREATE = answer("create all new items and locations as written", create=True)


class Names:
    """The SKUs and locations that a file mentions, matched against the inventory."""

    def __init__(
        self,
        skus: Iterable[str],
        locations: Iterable[str],
        existing: Iterable[Location],
        *,
        creates: bool,
        create: bool | None,
    ) -> None:
        """Start with every SKU marked as unknown.

        Args:
            creates: Whether this kind of import can create items and locations.
            create: The user's `create` option. None means that likely typos are rejected.
        """
        self._creates = creates
        self._create = create
        self.items: dict[str, ItemRow | None] = dict.fromkeys(skus)
        """Maps each SKU to its item, or to None if no item was found.

        Items with the same `unit`, `scale` and `discontinued` may share one `ItemRow`, so do not
        rely on any other field.
        """
        self._shared_rows: dict[str, ItemRow] = {}
        self._found = 0
        self._others: set[str] = set()
        """All existing SKUs, if the file mentions none of them."""
        self.barcodes: Mapping[str, Sequence[str]] = {}
        """For each code that is a barcode and no SKU, the SKUs of the items that have it."""
        self._similar: dict[str, str | None] = {}
        """Maps each new SKU (normalized) to a similar existing SKU, or to None."""
        by_name = {location.name: location for location in existing}
        self._folded_locations = {folded(name): name for name in by_name}
        self.unsellable = frozenset(
            name for name, location in by_name.items() if not location.sellable
        )
        self.locations = tuple(locations)
        self.new_locations = [name for name in locations if name not in by_name]

    def note_known(self, items: Iterable[ItemRow]) -> None:
        """Record which of these existing items the file mentions."""
        known = self.items
        for item in items:
            sku = item.sku
            if sku in known:
                self._found += known[sku] is None
                # Most items are alike in the fields used here, so they share a row to save memory.
                special = item.scale or item.discontinued
                known[sku] = item if special else self._shared_rows.setdefault(item.unit, item)

    def note_similar(self, items: Iterable[ItemRow]) -> None:
        """Find existing items whose SKU resembles a new SKU. Call this after `note_known`."""
        similar = self._similar
        if not similar:
            similar.update((folded(sku), None) for sku in self.new)
        for item in items:
            if not self._found and self._create is None:
                self._others.add(item.sku)
            key = folded(item.sku)
            if key in similar:
                similar[key] = item.sku

    def existing_skus(self) -> dict[str, str]:
        """Return the SKU that each new code stands for, if any. Call this after `note_similar`.

        A code may be a barcode, or differ from a SKU only in padding or Unicode normalization.
        """
        similar = {code: self._similar.get(folded(code)) for code in self.new}
        skus = {code: sku for code, sku in similar.items() if sku and _plain(code) == _plain(sku)}
        return skus | {code: at[0] for code, at in self.barcodes.items() if len(at) == 1}

    @property
    def has_new(self) -> bool:
        return self._found < len(self.items)

    @property
    def new(self) -> list[str]:
        """The SKUs for which no item has been found."""
        if not self.has_new:
            return []
        return [sku for sku, item in self.items.items() if item is None]

    def is_new(self, sku: str) -> bool:
        return sku in self.items and self.items[sku] is None

    # --- validation -----------------------------------------------------------------------------

    def validate(
        self, table: Table, *, receives: bool
    ) -> tuple[dict[str, Problem], dict[str, Problem]]:
        """Return two dicts: the problems by SKU, and the problems by location.

        Raises AnswerNeeded if the SKUs seem to come from the wrong column.
        """
        if table.is_export and self._create is None:
            self._create = True
        is_guess = "sku" not in table.columns.mapped and table.heading_for("sku").lower() != "sku"
        least = (min(len(self.items), len(self._others)) + 1) // 2
        if (
            is_guess
            and least
            and not table.is_listed
            and (codes := table.column_with(self._others, least, short_ids=not self._creates))
        ):
            cause = (
                "none of the SKUs in the file matches an existing item, but the values in column "
                f"{codes!r:.60} do"
            )
            answers = [answer("read the SKUs from that column", columns={codes: "sku"})]
            answers += [_CREATE] if self._creates else []
            raise asking(Question("competing_columns", "sku", cause, tuple(answers)))
        wrong: dict[str, Problem] = {}
        sentences = self._prose_skus()
        for sku, item in self.items.items():
            if item is None:
                problem = self._check_new_item(sku, is_sentence=sku in sentences)
                if problem is not None:
                    wrong[sku] = problem
            elif receives and item.discontinued:
                wrong[sku] = (
                    ItemDiscontinued.code,
                    f"item {sku!r} is discontinued; reactivate it or delete the line",
                )
        self._similar.clear()  # This can be large.
        guesses = table.columns.guesses_locations and self._found > 0
        locations = {at: self._check_location(at, table, guesses) for at in self.new_locations}
        return wrong, {name: problem for name, problem in locations.items() if problem is not None}

    def forbidden(self, claims: Claims) -> tuple[dict[str, Problem], dict[str, Problem]]:
        """Return the items and locations that the credential may not create or change.

        Checking this up front keeps an import from failing halfway with a permission error.
        """
        items: dict[str, Problem] = {}
        locations: dict[str, Problem] = {}
        if self._creates and not claims.may("catalogue"):
            lacks = (
                PermissionDenied.code,
                f"this line would create an item or location: {claims.lacks('catalogue')}",
            )
            items, locations = (
                dict.fromkeys(self.new, lacks),
                dict.fromkeys(self.new_locations, lacks),
            )
        for location in self.locations if claims.locations else ():
            if location not in claims.locations:
                may = f"{claims.name} may change stock only at {', '.join(claims.locations)}"
                locations[location] = PermissionDenied.code, f"{may}, not at {location}"
        return items, locations

    def _prose_skus(self) -> frozenset[str]:
        """Return the new SKUs that look like sentences.

        Return an empty set if such SKUs seem intentional: either one of them already exists, or
        they make up over a third of the file's SKUs.
        """
        found = [sku for sku in self.items if sku.count(" ") > 1 or sku.endswith(":")]
        is_usual = 3 * len(found) > len(self.items) or not all(map(self.is_new, found))
        return frozenset(() if is_usual else found)

    def _check_new_item(self, sku: str, *, is_sentence: bool) -> Problem | None:
        similar = self._similar.get(folded(sku))
        if owners := self.barcodes.get(sku):
            listed = ", ".join(map(repr, owners[:5]))
            return UnknownItem.code, (
                f"barcode {sku!r} belongs to several items ({listed}); enter the SKU instead, or "
                "remove the barcode from all but one item"
            )
        if self._creates and self._create:
            return None
        if similar is None and self._creates:
            # Two new SKUs in the file may also be variants of each other. The first one wins.
            self._similar[folded(sku)] = sku
        text: str | Question
        if similar is not None:
            text = self._did_you_mean(repr(sku), similar)
        elif damage := describe_damage(sku):
            text = f"unknown item {sku!r}: {damage}"
        elif is_total(sku):
            text = f"unknown item {sku!r}; if this line is a total, delete it"
        elif (
            is_blank(sku)
            or (is_sentence and self._creates)
            or not any(map(str.isalnum, sku))  # This is a row of dashes or a table border.
        ):
            text = f"{sku!r} does not look like a SKU; correct it or delete the line"
            if is_sentence and self._creates:
                text = Question("create", "", text, (_CREATE,))
        elif sku in self.barcodes:
            text = (
                f"unknown item {sku!r}: no item has this SKU or barcode; add the barcode to its "
                "item, or correct the line"
            )
            if self._creates and self._create is None:
                text = Question("create", "", text, (_CREATE,))
        elif not self._creates:
            text = f"unknown item {sku!r}; correct the SKU, or import the items first"
        elif self._create is False:
            text = (
                f"unknown item {sku!r}, and creating items is turned off; correct the SKU or "
                "create the item first"
            )
        else:
            return None
        return UnknownItem.code, text

    def _check_location(self, name: str, table: Table, guessed: bool) -> Problem | None:
        if self._creates and self._create:
            return None
        similar = self._folded_locations.get(folded(name))
        text: str | Question
        if similar is not None:
            text = self._did_you_mean(f"location {name!r}", similar)
        elif not self._creates:
            text = f"unknown location {name!r}; correct the name or create the location first"
        elif self._create is False:
            text = (
                f"unknown location {name!r}, and creating locations is turned off; correct the "
                "name or create the location first"
            )
        elif guessed or is_blank(name) or (name.casefold() in YES | NO and not name.isdigit()):
            cause = f"unknown location {name!r}"
            text = Question("create", "", cause, (_CREATE,))
            if ignored := ignoring(table, "location", f"book every line at {MAIN!r}"):
                text = Question("column", ignored[0], cause, (_CREATE, ignored[1]))
        else:
            return None
        return UnknownLocation.code, text

    def _did_you_mean(self, new: str, known: str) -> str | Question:
        cause = f"{new} does not exist; did you mean {known!r}?"
        if not self._creates:
            return f"{cause} Correct it, or create it first."
        return Question("create", "", f"{cause} If so, correct the file", (_CREATE,))


def ignoring(table: Table, name: str, effect: str) -> tuple[str, Answer] | None:
    """Return the heading of the column `name` and the answer that ignores it, if there is one."""
    if not (heading := table.heading_for(name)):
        return None
    listed = table.options.columns
    columns = (
        ["" if each == name else each for each in listed]
        if isinstance(listed, Sequence)
        else {heading: ""}
    )
    return heading, answer(f"ignore the column {heading!r:.60} and {effect}", columns=columns)


def _plain(code: str) -> str:
    return normalize("NFC", clean(code))
