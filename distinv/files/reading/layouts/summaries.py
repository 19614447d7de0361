"""The summaries of a file and of its ignored columns, from which the `*_doubts` modules judge."""

from collections.abc import Mapping, Sequence

from attrs import Factory, define

from distinv._util.messages import Message
from distinv.files.formats.cell_formats import is_blank, number_of
from distinv.files.questions import answer
from distinv.files.reading.layouts.missing_columns import Candidate, could_fill
from distinv.files.reading.layouts.topics import Subject, mentions
from distinv.files.reading.rows.columns import Columns, Wanted, ignore
from distinv.files.words import FRACTIONAL_UNITS, PIECES, flag_of
from distinv.model import Question

VALUES_MAX = 40
"""Number of different values above which a column holds free text or numbers."""
_UNITS = PIECES | FRACTIONAL_UNITS
_EXAMPLES_SHOWN = 4
_QUANTITY_MAX = 10_000_000
"""A larger number is a code or a date."""


def quantity_of(text: str) -> float | None:
    """Return the number in a cell such as `10` or `10 pcs`, or else None."""
    number, _, unit = text.rpartition(" ")
    return number_of(number if unit.casefold() in _UNITS else text)


def _is_far(number: float, quantity: float) -> bool:
    """Return whether they differ by more than a factor of two. Any count may stand beside a 0."""
    return quantity > 0 and not quantity / 2 <= number <= quantity * 2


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
    first_quantities: dict[int, float] = Factory(dict)
    """The quantities of the first rows, by their numbers."""
    has_negatives: bool = False
    """Whether any quantity is negative."""
    has_locations: bool = False
    """Whether a location was read for any row."""

    @property
    def lacks_signs(self) -> bool:
        """Whether these are adjustments without a minus, so that a word may give the direction."""
        return self.kind == "adjust" and not self.has_negatives


@define
class ColumnSummary:
    """A summary of one column, whose size does not depend on the number of rows."""

    label: str
    subject: Subject
    columns: Columns
    """The roles of all the columns beside this one."""
    signs_by_value: dict[str, set[int]] = Factory(dict)
    """The first different values, even blanks, each with the signs of the quantities beside it."""
    locations: set[str] = Factory(set)
    """The values that are exactly the name of an existing location."""
    rows: int = 0
    differing_rows: int = 0
    """Number of rows in which a number differs from the quantity beside it."""
    first_difference: tuple[str, str] = ("", "")
    first_numbers: dict[int, float] = Factory(dict)
    """The numbers in the first rows, for the checks that compare two columns."""
    sellable_values: set[str] = Factory(set)
    """In a delivery, the first different values on lines that add sellable stock."""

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
        numbers = map(quantity_of, self.signs_by_value)
        return [number for number in numbers if number is not None]

    @property
    def holds_counts(self) -> bool:
        """Whether the numbers could count units: all are whole, and not all are zero."""
        numbers = self.numbers
        return any(numbers) and all(number.is_integer() for number in numbers)

    @property
    def may_hold_quantities(self) -> bool:
        return any(abs(number) < _QUANTITY_MAX for number in self.numbers)

    @property
    def flags(self) -> set[bool | None]:
        """Whether the column has a yes or a no. None stands for any other word."""
        return set(map(flag_of, self.words))

    @property
    def marks_reversals(self) -> bool:
        """Whether the heading is like `Returned`, `Cancelled on` or `Damaged qty`."""
        return self.subject in ("return", "void", "defect")

    @property
    def quantity_heading(self) -> str:
        """The heading of the quantity in use, or "" if there is one for each location."""
        return self.heading_for(self.columns.wanted.amount)

    @property
    def reads_arrived_units(self) -> bool:
        """Whether the quantity in use is like `Received`. A plain `Qty` may be what was ordered."""
        return mentions(self.quantity_heading, "topic_shipped", "topic_received")

    @property
    def is_read_as_text(self) -> bool:
        """Whether the column is the reason or the note."""
        return self.label in (self.heading_for("reason"), self.heading_for("note"))

    @property
    def is_from_system(self) -> bool:
        """Whether the file is the export of a known shop system."""
        return self.columns.system is not None

    def could_be_quantity(self, file: FileSummary) -> bool:
        """Return whether an answer may propose this column in place of the quantity in use."""
        rows = self.first_numbers.keys() & file.first_quantities.keys()
        far = [row for row in rows if _is_far(self.first_numbers[row], file.first_quantities[row])]
        column = Candidate(self.label, is_rival=True, is_far_from_quantity=2 * len(far) > len(rows))
        return self.may_hold_quantities and could_fill(file.wanted.amount, column)

    def has_gaps(self, file: FileSummary) -> bool:
        """Return whether one of the first rows has a quantity, but no number in this column."""
        rows = [row for row, quantity in file.first_quantities.items() if quantity]
        return any(row not in self.first_numbers for row in rows)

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
