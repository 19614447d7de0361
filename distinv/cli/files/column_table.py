"""The columns of a file and their roles, as the dialog of `distinv import` shows them."""

from distinv.cli.output import print_table, say
from distinv.files.reading.saved.comparing import DESCRIPTIVE_ROLES
from distinv.files.reading.saved.review import LayoutReview
from distinv.files.role_names import role_name

ROLE_MEANINGS = {
    "sku": "the item's code",
    "quantity": "number of units",
    "on_hand": "units in stock",
    "location": "branch or warehouse",
    "unit": "such as kg or m",
    "reason": "why the stock changed",
    "reference": "order or delivery number",
    "against": "purchase order that the line settles",
    "supplier": "who delivers the goods",
    "due": "day of the expected delivery",
    "note": "text for the history",
    "occurred_at": "when it happened",
    "date": "day of the order",
    "name": "the item's name",
    "name_part": "appended to the item's name",
    "scale": "decimal places of the item",
    "attributes": "item details as JSON",
    "discontinued": "yes if no longer stocked",
    "barcode": "such as an EAN",
    "reorder_point": "stock that counts as low",
    "reorder_up_to": "stock to fill up to",
    "reorder_multiple": "pack size for ordering",
    "reorder_location": "location of the reorder point",
    "components": "a kit's parts as JSON",
    "direction": "words for in and out",
    "status": "whether the line counts",
    "cancelled": "marks cancelled orders",
    "returned_quantity": "units returned so far",
    "returned_at": "when those units came back",
    "received_quantity": "units received so far",
    "cancelled_quantity": "units cancelled so far",
    "sale_reference": "order that a return is for",
    "pack_size": "units per pack",
    "packs": "full packs beside the loose units",
    "subtract": "units to take away",
    "tracked": "yes if the line counts",
    "untracked": "yes to skip the line",
    "lot": "batch or bin, added up",
    "variant": "appended to the item's code",
    "ignore": "not read",
}
OTHER_USES = {
    "time": "dates the lines",
    "item": "finds the item",
    "shipping": "shows what is shipped",
    "filter": "decides which lines count",
    "decimal_mark": "shows the decimal mark",
    "origin": "describes an export or earlier import",
}
"""The uses that a column can have without a role."""
_SETTINGS = (
    ("location=NAME", "book lines without a location there"),
    ("scans=yes", "count each line as one unit"),
    ("decimal=,", "read 1,5 as one and a half"),
    ("encoding=NAME", "fix garbled letters, such as with cp1252"),
)


class ColumnTable:
    """Prints the table of columns once, and afterward only the roles that change."""

    def __init__(self, review: LayoutReview) -> None:
        self._review = review
        self._shown_roles: dict[str, str] = {}
        self._shown_location: str | None = None

    def label_of(self, typed_number: str) -> str | None:
        """Return the heading of the column with this number, if there is one."""
        labels = {str(number): label for number, label in enumerate(self._review.columns, 1)}
        return labels.get(typed_number)

    def summary(self) -> str:
        """Return a phrase with the roles that affect the stock, and the location."""
        parts = []
        for label, role in self._review.columns.items():
            if role not in DESCRIPTIVE_ROLES:
                parts.append(f"{label!r:.30} as {_in_words(role)}")
        if self._location:
            parts.append(f"at {self._location!r}")
        return ", ".join(parts)

    @property
    def _location(self) -> str | None:
        layout = self._review.layout
        return layout.location if layout else None

    @property
    def _uses(self) -> dict[str, str]:
        review = self._review
        return {label: review.uses.get(label, role) for label, role in review.columns.items()}

    def show_changes(self) -> None:
        roles = self._uses
        if roles and roles.keys() != self._shown_roles.keys():
            self._show_table()
        else:
            for number, (label, role) in enumerate(roles.items(), 1):
                if role != self._shown_roles[label]:
                    say(f"column {number}, {label!r}, is now {_explained(role)}")
        if self._location != self._shown_location:
            say(f"location of lines that name none: {self._location or 'the default'}")
        self._shown_roles = dict(roles)
        self._shown_location = self._location

    def _show_table(self) -> None:
        review = self._review
        if review.match is not None:
            headings = "these" if review.match.is_exact else "similar"
            say(f"The roles are those that were confirmed for {headings} headings.")
        rows = []
        for number, (label, role) in enumerate(self._uses.items(), 1):
            samples = " | ".join(review.samples.get(label, ()))
            # Until a preview is possible, a column without a role may still have another use.
            use = "ignore (no role)" if role == "ignore" and not review.uses else _explained(role)
            rows.append((number, label, samples, use, label in review.guesses))
        print_table(("#", "column", "sample values", "role", "guessed"), rows)
        unused_roles = [role for role in review.roles if role not in review.columns.values()]
        say(f"other roles (? explains them): {', '.join(unused_roles)}")

    def show_help(self) -> None:
        """Print every change that the person can enter."""
        review = self._review
        roles = list(review.roles)
        if "location" in roles:  # A column can then also hold the amounts at one location.
            roles.append(f"{review.amount}@NAME")
        rows = [(f"NUMBER={role}", _meaning(role)) for role in roles]
        title = "Give a column a role, as in 1=sku, or change a setting:"
        print_table(("enter", "meaning"), [*rows, *_SETTINGS], title=title)


def _in_words(role: str) -> str:
    name, _, location = role.partition("@")
    return f"{role_name(name)} at {location}" if location else role_name(name)


def _meaning(role: str) -> str:
    name, _, location = role.partition("@")
    meaning = ROLE_MEANINGS.get(name, "unknown role")  # A saved layout can be edited by hand.
    return f"{meaning} at {location}" if location else meaning


def _explained(role: str) -> str:
    return OTHER_USES.get(role) or f"{role} ({_meaning(role)})"
