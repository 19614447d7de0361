"""A fake payment provider. Replace the public functions with calls to yours.

Like a real provider, it keeps its own records, so the shop's rollback does not undo a charge.
The card "declined" is declined, and the card "timeout" is charged without an answer.
"""

import json
import sqlite3
from contextlib import closing
from typing import NamedTuple
from uuid import uuid4

from django.conf import settings


class PaymentUnknown(Exception):
    """The provider did not answer. The request may have taken effect, or may still do so."""


class Payment(NamedTuple):
    id: str
    order: str
    basket: dict[str, int]
    cents: int


def create(order: str, basket: dict[str, int], cents: int) -> str:
    """Return the id of a new payment. It exists before its charge, so `close` can prevent that."""
    payment = f"{order}/{uuid4()}"
    statement = "INSERT INTO payments VALUES (?, 'new', ?, ?, ?)"
    _execute(statement, payment, cents, order, json.dumps(basket))
    return payment


def charge(payment: str, card: str) -> None:
    """Try to take the money. This has no effect if the payment is already charged or closed."""
    state = "declined" if card == "declined" else "paid"
    _execute("UPDATE payments SET state = ? WHERE id = ? AND state = 'new'", state, payment)
    if card == "timeout":
        raise PaymentUnknown(payment)


def open_page(payment: str) -> str:
    """Return the URL of a page on which the customer can pay until it expires or is closed."""
    _execute("UPDATE payments SET state = 'pending' WHERE id = ? AND state = 'new'", payment)
    return f"https://provider.example/{payment}"


def is_pending(order: str) -> bool:
    """Return whether the order has a page that is still waiting for the customer."""
    return bool(_execute("SELECT 1 FROM payments WHERE number = ? AND state = 'pending'", order))


def list_active(order: str | None = None) -> list[Payment]:
    """Return the payments that are paid or may still be paid, of one order or of all.

    The list for one order must be current, so do not take it from a search index that lags.
    """
    rows = _execute(
        "SELECT id, number, basket, cents FROM payments"
        " WHERE state IN ('new', 'pending', 'paid') AND number = coalesce(?, number)",
        order,
    )
    return [Payment(key, number, json.loads(basket), cents) for key, number, basket, cents in rows]


def close(payment: str) -> bool:
    """Cancel the payment unless it is paid, and return whether it is paid.

    Merely asking would not be enough, because a delayed charge could arrive after the answer.
    """
    _execute(
        "UPDATE payments SET state = 'cancelled' WHERE id = ? AND state IN ('new', 'pending')",
        payment,
    )
    return bool(_execute("SELECT 1 FROM payments WHERE id = ? AND state = 'paid'", payment))


def refund(payment: str) -> None:
    """Give the money back, at most once."""
    _execute("UPDATE payments SET state = 'refunded' WHERE id = ? AND state = 'paid'", payment)


def _execute(statement: str, *values: object) -> list[tuple]:
    with closing(sqlite3.connect(settings.PAYMENTS_FILE, timeout=25)) as records, records:
        records.execute(
            "CREATE TABLE IF NOT EXISTS payments (id PRIMARY KEY, state, cents, number, basket)"
        )
        return records.execute(statement, values).fetchall()
