"""The summaries of a file and of its ignored columns, from which the `*_doubts` modules judge."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import Factory, define

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.reading.cell_formats import is_blank, number_of
from distinv.files.reading.columns import Columns, Wanted, ignore
from distinv.files.suggesting.topics import Topic
from distinv.model import Question

VALUES_MAX = 40
"""Number of different values above which a column holds free text or numbers."""
_EXAMPLES_SHOWN = 4
_VERY_FEW_ROWS = 4
_FEW_ROWS = 20


@define
class FileSummary:
    """The facts about an import that hold for all of its columns."""

    kind: str
    wanted: Wanted
    locations: Sequence[str]
    """The locations that exist in the inventory."""
    branches: set[str]
    """The existing locations other than the default one."""
    rows: int = 0
    has_negatives: bool = False
    """Whether any quantity is negative."""
    has_locations: bool = False
    """Whether a location was read for any row."""

    @property
    def lacks_signs(self) -> bool:
        """Whether these are adjustments without a minus, so that a word may give the direction."""
        return self.kind == "adjust" and not self.has_negatives


@define
class Closeness:
    """Counts how a column's numbers compare with the quantities beside them."""

    rows: int = 0
    equal: int = 0
    near: int = 0
    """Rows where one is at most twice the other. This includes the equal ones."""
    larger: int = 0

    def add(self, number: float, quantity: float, rows: int) -> None:
        """Count a pair that occurs in `rows` rows, as evidence for `looks_like_correction`."""
        if number == quantity == 0:  # Any two columns agree about an item that is not in use.
            return
        self.rows += rows
        if number == quantity:
            self.equal += rows
        if abs(quantity) / 2 <= abs(number) <= abs(quantity) * 2:
            self.near += rows
        if abs(number) > abs(quantity):
            self.larger += rows

    @property
    def looks_like_correction(self) -> bool:
        """Whether most numbers are near the quantity. A few rows may all be corrected, but the
        longer the file, the more of them must be unchanged.
        """
        if self.rows > _VERY_FEW_ROWS and not self.equal:
            return False
        if self.rows > _FEW_ROWS and 3 * self.equal < self.rows:
            return False
        return 2 * self.near > self.rows


@define
class ColumnSummary:
    """A summary of one column, which does not depend on the order of the rows."""

    label: str
    topic: Topic
    columns: Columns
    """The roles of all the columns beside this one."""
    signs_by_value: dict[str, set[int]] = Factory(dict)
    """The first different values, even blanks, each with the signs of the quantities beside it."""
    locations: set[str] = Factory(set)
    """The values that are exactly the name of an existing location."""
    rows: int = 0
    differs: bool = False
    """Whether a number differs from the quantity beside it."""
    sellable_values: set[str] = Factory(set)
    """In a delivery, the first different values on lines that add sellable stock."""
    closeness: Closeness = Factory(Closeness)
    """This is filled only if the column may be a quantity."""

    @property
    def has_few_values(self) -> bool:
        """Whether the values repeat, as statuses and locations do, unlike names or notes."""
        return len(self.signs_by_value) <= VALUES_MAX

    @property
    def words(self) -> list[str]:
        """The values that are not blank. Free text has none, since any word may occur in it."""
        if not self.has_few_values:
            return []
        return sorted([value for value in self.signs_by_value if not is_blank(value)])

    @property
    def numbers(self) -> list[float]:
        numbers = map(number_of, self.signs_by_value)
        return [number for number in numbers if number is not None]

    @property
    def holds_counts(self) -> bool:
        """Whether the numbers could count units: all are whole, and not all are zero."""
        numbers = self.numbers
        return any(numbers) and all(number.is_integer() for number in numbers)

    @property
    def is_descriptive(self) -> bool:
        """Whether the heading names something that leaves the stock alone, such as a brand."""
        return self.topic in ("other", "money")

    @property
    def is_from_system(self) -> bool:
        """Whether the file is the export of a known shop system."""
        return self.columns.system is not None

    def heading_for(self, role: str) -> str:
        """Return the heading of the file's column that has this role, or else ""."""
        return self.columns.heading_for(role)

    def is_decided(self, role: str) -> bool:
        """Return whether the user or the shop system chose the column for this role.

        Such a choice is no guess, so a rival column raises no question.
        """
        if role in self.columns.mapped:
            return True
        return self.is_from_system and role in self.columns.cells

    def ask(self, doubt: str, offers: Mapping[str, str]) -> Question:
        """Return the question about this column, with a few of its values after the `doubt`.

        `offers` maps each role on offer to the label of its answer. The last answer ignores the
        column.
        """
        examples = [f"{word!r:.40}" for word in self.words]
        if len(examples) > _EXAMPLES_SHOWN:
            examples[_EXAMPLES_SHOWN:] = ["…"]
        if examples:
            doubt = Message("{doubt} ({examples})", doubt=doubt, examples=", ".join(examples))
        answers = [answer(text, columns={self.label: role}) for role, text in offers.items()]
        return Question("column", self.label, doubt, (*answers, ignore(self.label)))
