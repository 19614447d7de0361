"""Find the other ways in which spreadsheets and other programs may write an order number."""

import re
from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

_NUMBER = re.compile(r"(?P<prefix>#?)(?P<digits>[0-9]+)(?P<suffix>(?:\.0)?)")
_FORMS_MAX = 3


class _Form(NamedTuple):
    """A way to write an order number, such as `#17`, `0017` or `17.0`."""

    prefix: str
    width: int
    """The number of digits including leading zeros, or 0 without padding."""
    suffix: str


class NumberSpellings:
    """The usual forms among some references, so that only those need to be looked up."""

    def __init__(self, references: Iterable[str] = ()) -> None:
        forms: Counter[_Form] = Counter()
        for number in filter(None, map(_NUMBER.fullmatch, references)):
            # Only a leading zero shows padding: `0017` has the width 4, but `1017` may have none.
            width = len(number["digits"]) if number["digits"].startswith("0") else 0
            forms[_Form(number["prefix"], width, number["suffix"])] += 1
        self._forms = [form for form, _ in forms.most_common(_FORMS_MAX)]

    def others(self, reference: str) -> list[str]:
        """Return the other ways in which these forms write an order number."""
        number = _NUMBER.fullmatch(reference)
        if number is None:
            return []
        digits = number["digits"].lstrip("0")
        spellings = [form.prefix + digits.zfill(form.width) + form.suffix for form in self._forms]
        return [spelling for spelling in spellings if spelling != reference]
