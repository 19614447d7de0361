"""Classify the items and locations in a file as known, new or probably mistyped."""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from unicodedata import normalize

from attrs import evolve

from distinv._util.messages import Message
from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.credentials import Claims
from distinv.errors import (
    InvalidSku,
    ItemDiscontinued,
    PermissionDenied,
    UnknownItem,
    UnknownLocation,
)
from distinv.files.booking.stock.barcodes import CodeLookup
from distinv.files.booking.stock.named_items import FileNames, Match, NamedItems, unambiguous
from distinv.files.booking.stock.rights import lacking_right
from distinv.files.formats.cell_formats import (
    clean,
    describe_damage,
    folded,
    is_blank,
    is_total,
    number_of,
)
from distinv.files.formats.encodings import misreadings
from distinv.files.questions import CREATE_AS_WRITTEN, answer, asking, creating
from distinv.files.reading.rows.columns import ignore, positions_of
from distinv.files.reading.rows.known_headings import matches
from distinv.files.reading.rows.missing_skus import RowName, sku_of_name
from distinv.files.reading.rows.table import Table
from distinv.files.words import NO, TOTALS, YES
from distinv.inventory.protocol.kits import Components
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.ownership import LAYOUT_SKU, SAMPLE_ITEMS, is_left_over, other_owner
from distinv.inventory.protocol.rules import LIMITS
from distinv.layout import IGNORE
from distinv.model import MAIN, Answer, Location, Question

Problem = tuple[str, str | Question]
"""An error code, and its message or question."""
Problems = dict[str, Problem]


class Names:
    """The SKUs and locations that a file mentions, matched against the inventory."""

    def __init__(
        self, table: Table, named: Mapping[str, Iterable[str]], existing: Sequence[Location]
    ) -> None:
        """`named` has the file's SKUs by location. They count as new until `look_up` is called."""
        self._table = table
        self.creates = table.layout.kind in ("items", "set")
        """Whether this kind of import can create items and locations."""
        self._create = table.options.create
        """The user's `create` option. None means that likely typos are rejected."""
        self.items: dict[str, ItemRow | None] = {
            sku: None for skus in named.values() for sku in skus
        }
        """Maps each SKU to its item, or to None if no item was found.

        Items with the same `unit`, `scale` and `discontinued` may share one `ItemRow`, so do not
        rely on any other field.
        """
        self.kits: dict[str, Components] = {}
        """The kits among the items, unless the file is a list of items."""
        self._shared_rows: dict[str, ItemRow] = {}
        self._found = 0
        """Number of the file's SKUs that exist."""
        self._catalog_skus: set[str] = set()
        """All existing SKUs, if the file mentions none of them."""
        self.barcodes: Mapping[str, Sequence[str]] = {}
        """For each code that is a barcode and no SKU, the SKUs of the items that have it."""
        self.file_names = FileNames()
        self.by_name: dict[str, Sequence[str]] = {}
        """For each code that is no SKU, the items that it may stand for by its name."""
        self.by_variant: dict[tuple[str, str], str] = {}
        """The SKU for each code and name, if the code stands for several items."""
        self.renamed: dict[str, str] = {}
        """The new name of each of those codes that only the shop's id of its product has found."""
        self._similar: dict[str, str | None] = {}
        """Maps each new SKU (normalized) to a similar existing SKU, or to None."""
        self._partition: ItemRow | None = None
        """The layout record, if the file brings new SKUs to a single partition."""
        self._similar_locations = _locations_by_spelling(existing)
        self.unsellable = frozenset(location.name for location in existing if not location.sellable)
        self.existing_locations = {location.name for location in existing}
        self._has_only_main = self.existing_locations <= {MAIN}
        self.locations = [name for name in named if name]
        self.new_locations = [
            name for name in self.locations if name not in self.existing_locations
        ]

    async def look_up(self, backend: Backend, *, has_barcode_column: bool) -> None:
        """Find the file's items, and for each unknown code the item that it may stand for."""
        await self._find_known(backend)
        parts = [part for kit in self.kits.values() for part, _ in kit if part not in self.items]
        if parts and not self.creates:  # The checks and the report need the items that move.
            self.items.update(dict.fromkeys(parts))
            await self._find_known(backend)
        if not self.has_new and not self.file_names.titles:
            return
        # A new SKU may be a typo for any existing SKU, or a barcode. But a file that lists barcodes
        # beside its codes has no barcodes among them.
        has_only_skus = self._table.is_export or has_barcode_column
        lookup = await backend.run_blocking(lambda: CodeLookup([] if has_only_skus else self.new))
        self._similar = await backend.run_blocking(lambda: dict.fromkeys(map(folded, self.new)))
        await self._find_partition(backend)
        codes = [] if self._table.is_export else [*self.new, *self.file_names.titles]
        row_names = (name for code in codes for name in self.file_names.of(code))
        named = await backend.run_blocking(partial(NamedItems, row_names))
        await scan_items(backend, self._note_similar, lookup.note, named.note)
        self.barcodes = await backend.run_blocking(partial(lookup.owners, creates=self.creates))
        await backend.run_blocking(partial(self._find_by_name, codes, named))

    def _find_by_name(self, codes: Iterable[str], named: NamedItems) -> None:
        """Record the items that the rows with these codes may mean."""
        listed = self.items if self.creates else ()
        for code in dict.fromkeys(codes):
            names = self.file_names.of(code)
            matches = [named.find(code, name, listed) for name in names] or [named.find(code, None)]
            if self._has_several_items(code, matches, named):
                for name, match in zip(names, matches, strict=True):
                    self._note_variant(code, name, match, named)
            elif self.is_new(code) and matches[0].skus:
                self.by_name[code] = matches[0].skus
                if matches[0].is_renamed:
                    self.renamed[code] = names[0].text

    def _has_several_items(self, code: str, matches: Sequence[Match], named: NamedItems) -> bool:
        """Return whether a code stands for a product, whose rows each need their own variant."""
        if code in self.file_names.products:
            return False  # Such a code includes the variant.
        if not self.is_new(code) and code not in named.without_new_sku:
            return False  # An item's own SKU wins over the variant beside it.
        if any(named.is_product(code, name) for name in self.file_names.of(code)):
            return True
        if self.barcodes.get(code):
            return False
        if any(match.is_variant for match in matches):
            return True
        if self.creates and self.is_new(code) and not any(match.skus for match in matches):
            return named.starts_variant_skus(code, self.items)
        return self.is_new(code) and len({tuple(match.skus) for match in matches}) > 1

    def _note_variant(self, code: str, name: RowName, match: Match, named: NamedItems) -> None:
        """Give a row its item's SKU, or else a new code, which is then rejected or created."""
        if not name.parts and (self.is_item(code) or not match.skus):
            return
        if len(match.skus) == 1:
            sku = match.skus[0]
        elif name.stem and not (code == name.bare_title and named.has_variants(code)):
            sku = "-".join([name.stem, *name.parts])
        else:
            sku = sku_of_name(name.text)
        self.by_variant[code, name.text] = sku
        if len(match.skus) > 1:
            self.by_name[sku] = match.skus

    def skus_by_name(self) -> dict[str, str]:
        """Return the item that each new code certainly stands for because of its name."""
        if self._table.wanted.subject != "stock":  # Old and new orders differ in their codes.
            return {code: skus[0] for code, skus in self.by_name.items() if len(skus) == 1}
        # A list has each product once, so an item that it also lists is another product.
        return {
            code: sku for code, sku in unambiguous(self.by_name).items() if sku not in self.items
        }

    def duplicate_names(self) -> Problems:
        """Return the problem of each name that a list gives to several products."""
        problems: Problems = {}
        if self._table.wanted.subject == "stock":
            for sku in self.file_names.duplicates():
                problems[sku] = InvalidSku.code, _shared_name(sku)
        return problems

    async def _find_known(self, backend: Backend) -> None:
        """Find the existing items, at a cost that follows the file and not the catalog."""
        skus = sorted(self.items)
        while skus:
            asked = skus[: LIMITS.page_rows]
            items, read_to = await backend.query(query_builders.named_item_rows(asked))
            await backend.run_blocking(partial(self._note_known, items))
            skus = skus[bisect_right(skus, read_to or asked[-1]) :]

    def _note_known(self, items: Iterable[ItemRow]) -> None:
        """Record which of these existing items the file mentions."""
        for item in items:
            if item.sku not in self.items:
                continue
            if self.items[item.sku] is None:
                self._found += 1
            if item.components and self._table.kind != "items":
                self.kits[item.sku] = item.components
            if item.scale or item.discontinued:
                self.items[item.sku] = item
            else:
                # Most items are alike in the fields used here, so they share a row to save memory.
                self.items[item.sku] = self._shared_rows.setdefault(item.unit, item)

    def _note_similar(self, items: Iterable[ItemRow]) -> None:
        """Find existing items whose SKU a new SKU may misspell, or show in a wrong encoding."""
        for item in items:
            if not self._found and self._create is None:
                self._catalog_skus.add(item.sku)  # `_check_sku_column` needs these.
            spelling = folded(item.sku)
            if spelling in self._similar:
                self._similar[spelling] = item.sku
            for garbled in misreadings(item.sku):
                if self.is_new(garbled):
                    self._similar[folded(garbled)] = item.sku

    async def _find_partition(self, backend: Backend) -> None:
        """Read the layout record. If the file has one too, only the servers know what applies."""
        if backend.is_partitioned or not self.creates or LAYOUT_SKU in self.items:
            return
        items, _ = await backend.query(query_builders.item_rows(LAYOUT_SKU, None, 1))
        if not items or items[0].sku != LAYOUT_SKU:
            return
        sample, _ = await backend.query(query_builders.item_rows("", None, SAMPLE_ITEMS))
        if not is_left_over(items[0], [item.sku for item in sample]):
            self._partition = items[0]

    def existing_skus(self) -> dict[str, str]:
        """Return the SKU that each new code certainly stands for, so that it can be replaced.

        A code may be a barcode, or differ from a SKU only in padding or Unicode normalization.
        """
        skus = {}
        if any(self._similar.values()):
            for code in self.new:
                similar = self._similar.get(folded(code))
                if similar and as_seen(code) == as_seen(similar):
                    skus[code] = similar
        for barcode, owners in self.barcodes.items():
            if len(owners) == 1:
                skus[barcode] = owners[0]
        return self.skus_by_name() | skus

    @property
    def has_new(self) -> bool:
        return self._found < len(self.items)

    @property
    def new(self) -> list[str]:
        """The SKUs for which no item has been found."""
        return [sku for sku, item in self.items.items() if item is None]

    def is_item(self, sku: str) -> bool:
        """Return whether a SKU of the file exists in the inventory."""
        return self.items.get(sku) is not None

    def is_new(self, sku: str) -> bool:
        return sku in self.items and self.items[sku] is None

    # --- validation -----------------------------------------------------------------------------

    def validate(self, *, happened: bool = False) -> tuple[Problems, Problems]:
        """Return two dicts: the problems by SKU, and the problems by location.

        Raises AnswerNeeded if the SKUs seem to come from the wrong column.
        """
        if self._table.is_export and self._create is None:
            self._create = True  # The names in distinv's own export are not typos.
        self._check_sku_column()
        item_problems: Problems = {}
        sentences = self._prose_skus()
        for sku, item in self.items.items():
            if item is None:
                if cause := self._check_new_item(sku, is_sentence=sku in sentences):
                    item_problems[sku] = UnknownItem.code, cause
            elif sku in self.kits:
                continue  # Only its parts can be discontinued for the servers.
            elif item.discontinued and self._table.layout.kind == "receive" and not happened:
                item_problems[sku] = discontinued(sku)
        item_problems.update(self._foreign_items())
        self._similar.clear()  # This can be large.
        location_problems: Problems = {}
        for name in self.new_locations:
            if cause := self._check_location(name):
                location_problems[name] = UnknownLocation.code, cause
        return item_problems, location_problems

    def check_ignored_branches(self) -> None:
        """Raise AnswerNeeded if an ignored column of locations names one other than `main`.

        A shop may have ignored the name of its only store, and has opened a second one since.
        """
        table = self._table
        if self._has_only_main or self.locations != [MAIN] or table.is_json:
            return
        ignored = [label for label, role in table.layout.columns.items() if role == IGNORE]
        labels = [label for label in ignored if matches("location", label)]
        for label, position in positions_of(labels, table.headings).items():
            cells = {row.cells[position] for row in table.cell_rows() if position < len(row.cells)}
            named = {self._similar_locations.get(folded(str(cell))) for cell in cells}
            for branch in sorted(name for name in named if name and name != MAIN):
                self._check_ignored_branch(label, branch)

    def _check_ignored_branch(self, label: str, branch: str) -> None:
        """Save an answer that ignores the column despite this branch, or else ask for one."""
        table = self._table
        if positions_of(table.options.columns or (), [label]) or table.is_listed:
            table.layout = evolve(table.layout, titles={**table.layout.titles, branch: MAIN})
        elif table.layout.titles.get(branch) != MAIN:
            text = Message(
                "column {label!r:.60} contains location names, such as {name!r:.60}",
                label=label,
                name=branch,
            )
            read = answer(Message("read it as the location"), columns={label: "location"})
            raise asking(Question("column", label, text, (read, ignore(label))))

    def _foreign_items(self) -> Problems:
        """Return the new SKUs of other partitions, so that no import fails halfway."""
        problems: Problems = {}
        if self._partition is None:
            return problems
        for sku in self.new:
            if owner := other_owner(sku, self._partition):
                text = Message(
                    "{sku!r} belongs to partition {owner}; import the file with --partitions. If "
                    "this cluster is no longer a partition, delete the item 'distinv:partition'",
                    sku=sku,
                    owner=owner,
                )
                problems[sku] = InvalidSku.code, text
        return problems

    def _check_sku_column(self) -> None:
        """Raise AnswerNeeded if a guessed SKU column matches no item, but another column does.

        The import would otherwise duplicate the catalog, for example under a supplier's numbers.
        """
        table = self._table
        is_users_choice = "sku" in table.columns.mapped or table.is_listed
        sku_heading = table.heading_for("sku")
        if is_users_choice or (sku_heading and sku_heading.lower() == "sku"):
            return
        possible_matches = min(len(self.items), len(self._catalog_skus))
        if not possible_matches:
            return
        half = (possible_matches + 1) // 2
        heading = table.column_with(self._catalog_skus, half, short_ids=not self.creates)
        if not heading:
            return
        cause = Message(
            "none of the SKUs in the file matches an existing item, but the values in column "
            "{heading!r:.60} do",
            heading=heading,
        )
        answers = [answer(Message("read the SKUs from that column"), columns={heading: "sku"})]
        if self.creates:
            answers.append(CREATE_AS_WRITTEN)
        raise asking(Question("competing_columns", "sku", cause, tuple(answers)))

    def add_forbidden(self, claims: Claims, items: Problems, locations: Problems) -> None:
        """Add the names that a credential may not use, so that no import fails halfway."""
        if self.creates and not claims.may("catalogue"):
            text = Message(
                "this line would create an item or location: {cause}",
                cause=lacking_right(claims, "catalogue"),
            )
            items.update(dict.fromkeys(self.new, (PermissionDenied.code, text)))
            locations.update(dict.fromkeys(self.new_locations, (PermissionDenied.code, text)))
        if not claims.locations:  # The credential is valid at every location.
            return
        for location in self.locations:
            if location not in claims.locations:
                text = Message(
                    "{holder} may change stock only at {allowed}, not at {location}",
                    holder=claims.name,
                    allowed=", ".join(claims.locations),
                    location=location,
                )
                locations[location] = PermissionDenied.code, text

    def _prose_skus(self) -> frozenset[str]:
        """Return the new SKUs that look like remarks, so that they do not become items.

        Return an empty set if such SKUs seem intentional: either one of them already exists, or
        they make up over a third of the file's SKUs.
        """
        if not self.creates:
            return frozenset()
        codes = [sku for sku in self.items if sku not in self.file_names.products]
        sentences = [sku for sku in codes if sku.count(" ") > 1 or sku.endswith(":")]
        if 3 * len(sentences) > len(codes) or not all(map(self.is_new, sentences)):
            return frozenset()
        return frozenset(sentences)

    def _check_new_item(self, sku: str, *, is_sentence: bool) -> str | Question | None:
        """Return the most helpful reason to reject an unknown SKU, or None to create its item."""
        if owners := self.barcodes.get(sku):  # A barcode of only one item was already replaced.
            return Message(
                "barcode {barcode!r} belongs to several items ({skus}); enter the SKU instead, or "
                "remove the barcode from all but one item",
                barcode=sku,
                skus=", ".join(map(repr, owners[:5])),
            )
        is_name = sku in self.file_names.products
        if sku in self.by_name:  # A code with only one possible item was already replaced.
            return _shared_name(self.file_names.of_codes.get(sku, sku))
        if is_name and not self.creates:
            return Message(
                "no item has the name {name!r}; if the product was renamed, enter the item's SKU "
                "in this line, or give the item this name",
                name=sku,
            )
        if self.creates and self._create:
            return None
        spelling = folded(sku)
        if similar := self._similar.get(spelling):
            return self._did_you_mean(repr(sku), similar)
        if self.creates:
            # Two new SKUs in the file may also be variants of each other. The first one wins.
            self._similar[spelling] = sku
        if is_name and sku.casefold() not in TOTALS:  # A name need not look like a code.
            return self._check_creation(sku)
        return _check_form(sku, is_sentence=is_sentence) or self._check_creation(sku)

    def _check_creation(self, sku: str) -> str | Question | None:
        """Return why this import may not create an item for a well-formed code, or None."""
        if sku in self.barcodes:  # The code looks like a barcode, but no item has it.
            text = Message(
                "unknown item {sku!r}: no item has this SKU or barcode; add the barcode to its "
                "item, or correct the line",
                sku=sku,
            )
            return creating(text) if self.creates and self._create is None else text
        if not self.creates:
            return Message(
                "unknown item {sku!r}; correct the SKU, or import the items first", sku=sku
            )
        if self._create is False:
            return Message(
                "unknown item {sku!r}, and creating items is turned off; correct the SKU or "
                "create the item first",
                sku=sku,
            )
        return None

    def _check_location(self, name: str) -> str | Question | None:
        """Return the reason to reject an unknown location, or None to create it."""
        if self.creates and self._create:
            return None
        if similar := self._similar_locations.get(folded(name)):
            return self._did_you_mean(Message("location {name!r}", name=name), similar)
        effect = Message("book every line at {location!r}", location=MAIN)
        if not self.creates:
            # A till writes the name of its only store into each line. Creating that location would
            # turn the sales into shortfalls, because the stock is elsewhere.
            if self._has_only_main and self.locations == [name]:
                cause = Message("unknown location {name!r}", name=name)
                if question := ignoring(self._table, "location", cause, effect):
                    return question
            return Message(
                "unknown location {name!r}; correct the name or create the location first",
                name=name,
            )
        if self._create is False:
            return Message(
                "unknown location {name!r}, and creating locations is turned off; correct the "
                "name or create the location first",
                name=name,
            )
        if number_of(name) is not None and (question := self._ask_about_number(name)):
            return question
        # If the column holds something else, such as shelves, existing stock would be listed twice.
        is_risky_guess = self._table.columns.guesses_locations and self._found > 0
        is_yes_or_no = name.casefold() in YES | NO and not name.isdigit()
        if is_risky_guess or is_yes_or_no or is_blank(name):
            cause = Message("unknown location {name!r}", name=name)
            return ignoring(self._table, "location", cause, effect, CREATE_AS_WRITTEN) or creating(
                cause
            )
        return None

    def _ask_about_number(self, name: str) -> Question | None:
        """Ask before a column of numbers, which may be quantities or shelves, creates locations."""
        table = self._table
        heading = table.heading_for("location")
        if not heading or table.is_listed or table.has_handwritten_layout:
            return None
        if table.used_layout().is_decision(f"columns.{heading}"):
            return None
        cause = Message(
            "column {label!r:.60} holds numbers, such as {name!r}, which would become locations",
            label=heading,
            name=name,
        )
        answers = [answer(Message("read it as the location"), columns={heading: "location"})]
        amount = table.wanted.amount
        if used := table.heading_for(amount):
            roles = {used: "", heading: amount}
            answers.append(answer(Message("read it as the quantity"), columns=roles))
        effect = Message("book every line at {location!r}", location=MAIN)
        return ignoring(table, "location", cause, effect, *answers)

    def _did_you_mean(self, new: str, known: str) -> str | Question:
        """Report a likely typo, and offer to create the name anyway if this import can do so."""
        cause = Message("{new} does not exist; did you mean {known!r}?", new=new, known=known)
        if not self.creates:
            return Message("{cause} Correct it, or create it first.", cause=cause)
        return creating(Message("{cause} If so, correct the file", cause=cause))


def _locations_by_spelling(locations: Sequence[Location]) -> dict[str, str]:
    """Map normalized and garbled spellings to the names of the locations, to recognize typos."""
    names = {}
    for location in locations:
        for garbled in misreadings(location.name):
            names[folded(garbled)] = location.name
    # A real name wins over another location's garbled one.
    return names | {folded(location.name): location.name for location in locations}


def _shared_name(name: str) -> Message:
    return Message(
        "several products or items have the name {name!r:.150}; give each a name of its own, or "
        "use their SKUs",
        name=name,
    )


def _check_form(sku: str, *, is_sentence: bool) -> str | Question | None:
    """Return a problem if a new SKU is rather a damaged cell, a total, a remark or a border."""
    if damage := describe_damage(sku):
        return Message("unknown item {sku!r}: {damage}", sku=sku, damage=damage)
    if is_total(sku):
        return Message("unknown item {sku!r}; if this line is a total, delete it", sku=sku)
    is_border = not any(map(str.isalnum, sku))
    if is_blank(sku) or is_sentence or is_border:
        text = Message("{sku!r} does not look like a SKU; correct it or delete the line", sku=sku)
        return creating(text) if is_sentence else text
    return None


async def scan_items(backend: Backend, *callbacks: Callable[[Sequence[ItemRow]], None]) -> None:
    """Pass the catalog's pages to the callbacks."""
    after: str | None = None
    while True:
        items, after = await backend.query(query_builders.item_rows("", after, LIMITS.page_rows))
        for callback in callbacks:
            await backend.run_blocking(partial(callback, items))
        if after is None:
            return


def discontinued(sku: str) -> Problem:
    """Return the problem of a line that receives an item which is no longer stocked."""
    text = Message("item {sku!r} is discontinued; reactivate it or delete the line", sku=sku)
    return ItemDiscontinued.code, text


def ignoring(table: Table, role: str, cause: str, effect: str, *others: Answer) -> Question | None:
    """Return a question that offers to ignore the column with this role, if the file has one.

    `effect` says what the import does without the column. The `others` are offered first.
    """
    heading = table.heading_for(role)
    if not heading:
        return None
    columns: object = {heading: ""}
    if isinstance(table.options.columns, Sequence):
        # The user listed the roles by position, and an answer replaces that whole list.
        columns = ["" if listed == role else listed for listed in table.options.columns]
    label = Message(
        "ignore the column {heading!r:.60} and {effect}", heading=heading, effect=effect
    )
    return Question("column", heading, cause, (*others, answer(label, columns=columns)))


def as_seen(code: str) -> str:
    """Remove the differences between codes that a person cannot see.

    An `é` may be stored as one character or as two, and both must find the same item.
    """
    return normalize("NFC", clean(code))
