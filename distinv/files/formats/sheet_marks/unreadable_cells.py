"""Cells whose value is unknown: errors, unsaved formulas and rounded codes."""

from functools import lru_cache
from typing import Self

from distinv._util.messages import Message


class UnreadableCell(str):
    """A cell whose value is unknown. The text is what a spreadsheet would show."""

    problem: str
    """The rest of a sentence that starts with the name of the column."""

    def __new__(cls, text: str, problem: str = "") -> Self:
        cell = super().__new__(cls, text)
        cell.problem = problem
        return cell


@lru_cache(64)  # A whole column often holds the same error.
def error_cell(text: str) -> UnreadableCell:
    """Return the mark for a spreadsheet error, such as `#REF!`."""
    problem = Message(
        "holds the spreadsheet error {text:.20}; correct the formula or enter the value", text=text
    )
    return UnreadableCell(text, problem)


def long_number(number: float) -> UnreadableCell:
    """Return the mark for a number, typically a long code, whose last digits have been lost."""
    text = f"{number:.14E}"
    problem = Message(
        "holds a number of more than 15 digits, which the spreadsheet has rounded to {text}; "
        "format the column as text, and enter the values again",
        text=text,
    )
    return UnreadableCell(text, problem)


UNSAVED_FORMULA = UnreadableCell(
    "#N/A",
    Message(
        "holds a formula that has not been calculated; open the file in a spreadsheet program, "
        "recalculate it and save it"
    ),
)
