"""A fake payment provider. Replace the public functions with calls to yours.

Like a real provider, it keeps its own records, so the shop's rollback does not undo a charge.
The card "declined" is declined, and the card "timeout" is charged without an answer.
"""

import sqlite3
from contextlib import closing

from django.conf import settings


class PaymentUnknown(Exception):
    """The provider did not answer. The request may have taken effect, or may still do so."""


def charge(payment: str, cents: int, card: str) -> None:
    """Try to take the money. This has no effect if the payment is already charged or closed."""
    state = "declined" if card == "declined" else "paid"
    _execute("INSERT OR IGNORE INTO payments VALUES (?, ?, ?)", payment, state, cents)
    if card == "timeout":
        raise PaymentUnknown(payment)


def open_page(payment: str, cents: int) -> str:
    """Return the URL of a page on which the customer can pay until it expires or is closed."""
    _execute("INSERT OR IGNORE INTO payments VALUES (?, 'pending', ?)", payment, cents)
    return f"https://provider.example/{payment}"


def is_pending(payment: str) -> bool:
    """Return whether the payment has a page that is still waiting for the customer."""
    return bool(_execute("SELECT 1 FROM payments WHERE id = ? AND state = 'pending'", payment))


def close(payment: str) -> bool:
    """Cancel the payment unless it is paid, and return whether it is paid.

    Merely asking would not be enough, because a delayed charge could arrive after the answer.
    """
    _execute("INSERT OR IGNORE INTO payments VALUES (?, 'cancelled', 0)", payment)
    _execute("UPDATE payments SET state = 'cancelled' WHERE id = ? AND state = 'pending'", payment)
    return bool(_execute("SELECT 1 FROM payments WHERE id = ? AND state = 'paid'", payment))


def refund(payment: str) -> None:
    """Give the money back, at most once."""
    _execute("UPDATE payments SET state = 'refunded' WHERE id = ? AND state = 'paid'", payment)


def _execute(statement: str, *values: object) -> list[tuple]:
    with closing(sqlite3.connect(settings.PAYMENTS_FILE, timeout=25)) as records, records:
        records.execute("CREATE TABLE IF NOT EXISTS payments (id PRIMARY KEY, state, cents)")
        return records.execute(statement, values).fetchall()
