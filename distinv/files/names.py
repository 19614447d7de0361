"""The items and locations that a file names: known, new, or a slip for something known."""

from __future__ import annotations

from collections.abc import Iterable
from unicodedata import normalize

from distinv.credentials import Claims
from distinv.errors import (
    InvalidRequest,
    ItemDiscontinued,
    PermissionDenied,
    UnknownItem,
    UnknownLocation,
)
from distinv.files.notation import clean, damage_of, folded, is_nothing, is_total
from distinv.files.table import Table
from distinv.files.words import NO, YES
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.model import Location

Problem = tuple[str, str]
"""The code of an error, and its text."""


class Names:
    """What the inventory knows of them."""

    def __init__(
        self,
        skus: Iterable[str],
        locations: Iterable[str],
        existing: Iterable[Location],
        *,
        creates: bool,
        create: bool | None,
    ) -> None:
        """`creates`: whether the import makes items and locations that there are not. `create`:
        whether it may; None: when they look new, and not like a slip.
        """
        self._creates = creates
        self._create = create
        self.items: dict[str, ItemRow | None] = dict.fromkeys(skus)
        """By sku; None: there is no such item, as far as it was looked for. Its unit, scale and end
        are told; the rest may be another item's."""
        self._ordinary: dict[str, ItemRow] = {}
        self._found = 0
        self._has_others = False
        """There are items that the file does not name."""
        self.same: dict[str, str] = {}
        """Codes that differ from known ones only in the spaces around them or in how their accents
        are encoded, and these."""
        self._alike: dict[str, str | None] = {}
        """By what people take for one another, of the codes that are new: a code that there is."""
        places = {place.name: place for place in existing}
        self._places = {folded(name): name for name in places}
        self.closed = frozenset(name for name, place in places.items() if not place.sellable)
        self.locations = tuple(locations)
        self.new_locations = [name for name in locations if name not in places]

    def note_known(self, items: Iterable[ItemRow]) -> None:
        """Some that there are."""
        known = self.items
        for item in items:
            sku = item.sku
            if sku in known:
                self._found += known[sku] is None
                # Most differ in nothing that matters here: one stands for all, to save memory.
                special = item.scale or item.discontinued
                known[sku] = item if special else self._ordinary.setdefault(item.unit, item)

    def note_alike(self, items: Iterable[ItemRow]) -> None:
        """Some that there are, once `new` is known."""
        alike = self._alike
        if not alike:
            alike.update((folded(sku), None) for sku in self.new)
        for item in items:
            self._has_others = self._has_others or item.sku not in self.items
            key = folded(item.sku)
            if key in alike:
                alike[key] = item.sku

    @property
    def has_new(self) -> bool:
        return self._found < len(self.items)

    @property
    def new(self) -> list[str]:
        """Codes of which there is no item, as far as it was looked for."""
        if not self.has_new:
            return []
        return [sku for sku, item in self.items.items() if item is None]

    def is_new(self, sku: str) -> bool:
        return sku in self.items and self.items[sku] is None

    # --- what is wrong with them ----------------------------------------------------------------

    def judge(
        self, table: Table, *, receives: bool
    ) -> tuple[dict[str, Problem], dict[str, Problem]]:
        """What is wrong with items and with locations, by name.

        Raises InvalidRequest when another column may hold the codes.
        """
        if table.is_own and self._create is None:
            self._create = True
        codes = table.columns.other_codes
        if codes and self._has_others and not self._found and self._create is None:
            raise InvalidRequest(
                f"There is no item with any of these codes. Are the right ones in {codes!r:.60}? "
                f"Say which column it is, columns={{{codes!r}: 'sku'}} (--map {codes + '=sku'!r})."
            )
        wrong: dict[str, Problem] = {}
        sentences = self._sentences()
        for sku, item in self.items.items():
            if item is None:
                problem = self._judge_new(sku, is_sentence=sku in sentences)
                if problem is not None:
                    wrong[sku] = problem
            elif receives and item.discontinued:
                wrong[sku] = ItemDiscontinued.code, f"{sku!r} is discontinued."
        self._alike.clear()  # it may be large
        guesses = table.columns.guesses_locations and self._found > 0
        places = {name: self._judge_location(name, guesses) for name in self.new_locations}
        return wrong, {name: problem for name, problem in places.items() if problem is not None}

    def forbidden(self, claims: Claims) -> tuple[dict[str, Problem], dict[str, Problem]]:
        """Like `judge`, for what a credential may not do.

        The servers check it as well, but then a part of the file would already be applied.
        """
        items: dict[str, Problem] = {}
        places: dict[str, Problem] = {}
        if self._creates and not claims.may("catalogue"):
            lacks = PermissionDenied.code, f"it is new. {claims.lacks('catalogue')}"
            items, places = dict.fromkeys(self.new, lacks), dict.fromkeys(self.new_locations, lacks)
        for place in self.locations if claims.locations else ():
            if place not in claims.locations:
                may = f"{claims.name} may change stock at {', '.join(claims.locations)} only"
                places[place] = PermissionDenied.code, f"{may}, and not at {place}."
        return items, places

    def _sentences(self) -> frozenset[str]:
        """What has several words, or a colon behind it, where other codes have not."""
        found = [sku for sku in self.items if sku.count(" ") > 1 or sku.endswith(":")]
        is_usual = 3 * len(found) > len(self.items) or not all(map(self.is_new, found))
        return frozenset(() if is_usual else found)

    def _judge_new(self, sku: str, *, is_sentence: bool) -> Problem | None:
        alike = self._alike.get(folded(sku))
        if alike is not None and _plain(sku) == _plain(alike):
            self.same[sku] = alike
            return None
        if self._creates and self._create:
            return None
        if alike is None and self._creates:
            # Two codes of the file itself may be one, too: the first stands for both.
            self._alike[folded(sku)] = sku
        if alike is not None:
            text = _alike(repr(sku), alike, creates=self._creates)
        elif damage := damage_of(sku):
            text = f"there is no item {sku!r}: {damage}"
        elif is_total(sku):
            text = f"there is no item {sku!r}: is this the total of a list?"
        elif (
            is_nothing(sku)
            or (is_sentence and self._creates)
            or not any(map(str.isalnum, sku))  # a line of dashes, or what stands around a table
        ):
            text = f"there is no item {sku!r}, and it does not look like a code."
        elif not self._creates:
            text = f"there is no item {sku!r}: import the items first."
        elif self._create is False:
            text = f"there is no item {sku!r}, and none is to be created."
        else:
            return None
        return UnknownItem.code, text

    def _judge_location(self, name: str, guessed: bool) -> Problem | None:
        if self._creates and self._create:
            return None
        alike = self._places.get(folded(name))
        if alike is not None:
            text = _alike(f"the location {name!r}", alike, creates=self._creates)
        elif not self._creates:
            text = f"there is no location {name!r}: create it first."
        elif self._create is False:
            text = f"there is no location {name!r}, and none is to be created."
        elif guessed or is_nothing(name) or (name.casefold() in YES | NO and not name.isdigit()):
            text = (
                f"there is no location {name!r}. If it is one, create it first; if this is a shelf "
                "or something else, pass its column over (--map 'HEADING=')."
            )
        else:
            return None
        return UnknownLocation.code, text


def _plain(code: str) -> str:
    return normalize("NFC", clean(code))


def _alike(new: str, known: str, *, creates: bool) -> str:
    way = "accept all that is new, create=True (--create)" if creates else "create it first"
    return f"{new} is new; there is {known!r}. Correct it, or {way}."
