"""Classify the items and locations in a file as known, new or probably mistyped."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from unicodedata import normalize

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.credentials import Claims
from distinv.errors import ItemDiscontinued, PermissionDenied, UnknownItem, UnknownLocation
from distinv.files.checking.barcodes import CodeLookup
from distinv.files.parsing.encodings import misreadings
from distinv.files.questions import answer, asking
from distinv.files.reading.cell_formats import clean, describe_damage, folded, is_blank, is_total
from distinv.files.reading.table import Table
from distinv.files.words import NO, YES
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import MAIN, Answer, Location, Question

Problem = tuple[str, str | Question]
"""An error code, and its message or question."""
Problems = dict[str, Problem]

SINGLE_LOOKUPS_MAX = 200
"""Maximum number of items to look up individually. Above this, the whole catalog is read."""
_CREATE = answer("create all new items and locations as written", create=True)


class Names:
    """The SKUs and locations that a file mentions, matched against the inventory."""

    def __init__(
        self, table: Table, named: Mapping[str, Iterable[str]], existing: Sequence[Location]
    ) -> None:
        """`named` has the file's SKUs by location. They count as new until `look_up` is called."""
        self._table = table
        self.creates = table.layout.kind in ("items", "set")
        self._create = table.options.create
        """The user's `create` option. None means that likely typos are rejected."""
        self.items: dict[str, ItemRow | None] = {sku: None for at in named.values() for sku in at}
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
        known = {at.name for at in existing}
        misread = {folded(each): at.name for at in existing for each in misreadings(at.name)}
        self._folded_locations = misread | {folded(at.name): at.name for at in existing}
        self.unsellable = frozenset(at.name for at in existing if not at.sellable)
        self.locations = [name for name in named if name]
        self.new_locations = [name for name in self.locations if name not in known]

    async def look_up(self, backend: Backend, *, has_barcode_column: bool) -> None:
        if len(self.items) > SINGLE_LOOKUPS_MAX:
            await scan_items(backend, self._note_known)
        else:
            for sku in self.items:
                self._note_known((await backend.query(query_builders.item_rows(sku, None, 1)))[0])
        if self.has_new:  # A new SKU may be a typo for any existing SKU, or a barcode.
            # A file that lists barcodes beside its codes has no barcodes among them.
            has_skus = self._table.is_export or has_barcode_column
            lookup = await backend.run_blocking(lambda: CodeLookup([] if has_skus else self.new))
            self._similar = await backend.run_blocking(lambda: dict.fromkeys(map(folded, self.new)))
            await scan_items(backend, self._note_similar, lookup.note)
            self.barcodes = await backend.run_blocking(partial(lookup.owners, creates=self.creates))

    def _note_known(self, items: Iterable[ItemRow]) -> None:
        """Record which of these existing items the file mentions."""
        known = self.items
        for item in items:
            sku = item.sku
            if sku in known:
                self._found += known[sku] is None
                # Most items are alike in the fields used here, so they share a row to save memory.
                special = item.scale or item.discontinued
                known[sku] = item if special else self._shared_rows.setdefault(item.unit, item)

    def _note_similar(self, items: Iterable[ItemRow]) -> None:
        """Find existing items whose SKU resembles a new SKU."""
        for item in items:
            if not self._found and self._create is None:
                self._others.add(item.sku)
            if (key := folded(item.sku)) in self._similar:
                self._similar[key] = item.sku
            for code in filter(self.is_new, misreadings(item.sku)):
                self._similar[folded(code)] = item.sku

    def existing_skus(self) -> dict[str, str]:
        """Return the SKU that each new code stands for, if any.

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
        return [sku for sku, item in self.items.items() if item is None]

    def is_new(self, sku: str) -> bool:
        return sku in self.items and self.items[sku] is None

    # --- validation -----------------------------------------------------------------------------

    def validate(self) -> tuple[Problems, Problems]:
        """Return two dicts: the problems by SKU, and the problems by location.

        Raises AnswerNeeded if the SKUs seem to come from the wrong column.
        """
        table = self._table
        if table.is_export and self._create is None:
            self._create = True
        is_guess = "sku" not in table.columns.mapped and table.heading_for("sku").lower() != "sku"
        least = (min(len(self.items), len(self._others)) + 1) // 2
        unsure = is_guess and least and not table.is_listed
        if unsure and (codes := table.column_with(self._others, least, short_ids=not self.creates)):
            cause = (
                "none of the SKUs in the file matches an existing item, but the values in column "
                f"{codes!r:.60} do"
            )
            answers = [answer("read the SKUs from that column", columns={codes: "sku"})]
            answers += [_CREATE] if self.creates else []
            raise asking(Question("competing_columns", "sku", cause, tuple(answers)))
        wrong: Problems = {}
        sentences = self._prose_skus()
        for sku, item in self.items.items():
            if item is None:
                if problem := self._check_new_item(sku, is_sentence=sku in sentences):
                    wrong[sku] = UnknownItem.code, problem
            elif item.discontinued and table.layout.kind == "receive":
                wrong[sku] = discontinued(sku)
        self._similar.clear()  # This can be large.
        causes = {name: self._check_location(name) for name in self.new_locations}
        return wrong, {name: (UnknownLocation.code, at) for name, at in causes.items() if at}

    def add_forbidden(self, claims: Claims, items: Problems, locations: Problems) -> None:
        """Add the names that a credential may not use, so that no import fails halfway."""
        if self.creates and not claims.may("catalogue"):
            text = f"this line would create an item or location: {claims.lacks('catalogue')}"
            items.update(dict.fromkeys(self.new, (PermissionDenied.code, text)))
            locations.update(dict.fromkeys(self.new_locations, (PermissionDenied.code, text)))
        for location in self.locations if claims.locations else ():
            if location not in claims.locations:
                may = f"{claims.name} may change stock only at {', '.join(claims.locations)}"
                locations[location] = PermissionDenied.code, f"{may}, not at {location}"

    def _prose_skus(self) -> frozenset[str]:
        """Return the new SKUs that look like sentences.

        Return an empty set if such SKUs seem intentional: either one of them already exists, or
        they make up over a third of the file's SKUs.
        """
        found = [sku for sku in self.items if sku.count(" ") > 1 or sku.endswith(":")]
        is_usual = 3 * len(found) > len(self.items) or not all(map(self.is_new, found))
        return frozenset(() if is_usual or not self.creates else found)

    def _check_new_item(self, sku: str, *, is_sentence: bool) -> str | Question | None:
        similar = self._similar.get(folded(sku))
        if owners := self.barcodes.get(sku):
            listed = ", ".join(map(repr, owners[:5]))
            return (
                f"barcode {sku!r} belongs to several items ({listed}); enter the SKU instead, or "
                "remove the barcode from all but one item"
            )
        if self.creates and self._create:
            return None
        if similar is None and self.creates:
            # Two new SKUs in the file may also be variants of each other. The first one wins.
            self._similar[folded(sku)] = sku
        if similar is not None:
            return self._did_you_mean(repr(sku), similar)
        if damage := describe_damage(sku):
            return f"unknown item {sku!r}: {damage}"
        if is_total(sku):
            return f"unknown item {sku!r}; if this line is a total, delete it"
        is_border = not any(map(str.isalnum, sku))
        if is_blank(sku) or is_sentence or is_border:
            text = f"{sku!r} does not look like a SKU; correct it or delete the line"
            return creating(text) if is_sentence else text
        if sku in self.barcodes:
            text = (
                f"unknown item {sku!r}: no item has this SKU or barcode; add the barcode to its "
                "item, or correct the line"
            )
            return creating(text) if self.creates and self._create is None else text
        if not self.creates:
            return f"unknown item {sku!r}; correct the SKU, or import the items first"
        if self._create is False:
            return (
                f"unknown item {sku!r}, and creating items is turned off; correct the SKU or "
                "create the item first"
            )
        return None

    def _check_location(self, name: str) -> str | Question | None:
        if self.creates and self._create:
            return None
        if similar := self._folded_locations.get(folded(name)):
            return self._did_you_mean(f"location {name!r}", similar)
        if not self.creates:
            return f"unknown location {name!r}; correct the name or create the location first"
        if self._create is False:
            return (
                f"unknown location {name!r}, and creating locations is turned off; correct the "
                "name or create the location first"
            )
        is_guess = self._table.columns.guesses_locations and self._found > 0
        if is_guess or is_blank(name) or (name.casefold() in YES | NO and not name.isdigit()):
            cause, effect = f"unknown location {name!r}", f"book every line at {MAIN!r}"
            return ignoring(self._table, "location", cause, effect, _CREATE) or creating(cause)
        return None

    def _did_you_mean(self, new: str, known: str) -> str | Question:
        cause = f"{new} does not exist; did you mean {known!r}?"
        if not self.creates:
            return f"{cause} Correct it, or create it first."
        return creating(f"{cause} If so, correct the file")


async def scan_items(backend: Backend, *callbacks: Callable[[Sequence[ItemRow]], None]) -> None:
    """Pass every item in the catalog to the callbacks, one page at a time."""
    after: str | None = None
    while True:
        items, after = await backend.query(query_builders.item_rows("", after, LIMITS.page_rows))
        for callback in callbacks:
            await backend.run_blocking(partial(callback, items))
        if after is None:
            return


def discontinued(sku: str) -> Problem:
    return ItemDiscontinued.code, f"item {sku!r} is discontinued; reactivate it or delete the line"


def creating(cause: str) -> Question:
    return Question("create", "", cause, (_CREATE,))


def ignoring(table: Table, name: str, cause: str, effect: str, *others: Answer) -> Question | None:
    """Return a question that offers to ignore the column `name`, if the file has that column."""
    if not (heading := table.heading_for(name)):
        return None
    columns: object = {heading: ""}
    if isinstance(table.options.columns, Sequence):
        columns = ["" if each == name else each for each in table.options.columns]
    way = answer(f"ignore the column {heading!r:.60} and {effect}", columns=columns)
    return Question("column", heading, cause, (*others, way))


def _plain(code: str) -> str:
    return normalize("NFC", clean(code))
