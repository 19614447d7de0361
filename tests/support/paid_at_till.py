"""Answer the question about `paid` in tests whose goods leave the moment they are paid for."""

import pytest

from distinv.files.booking.orders.comparing import shipping
from distinv.files.booking.orders.reading import shipping_statuses
from distinv.files.booking.orders.reading.line_roles import Status


@pytest.fixture
def paid_at_till(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let every import read `paid` as if the user had answered that it means `shipped`."""
    sign_of = shipping_statuses.sign_of

    def as_answered(status: Status) -> shipping_statuses.Sign:
        sign = sign_of(status)
        return shipping_statuses.Sign.GONE if sign is shipping_statuses.Sign.PAID else sign

    monkeypatch.setattr(shipping_statuses, "sign_of", as_answered)
    monkeypatch.setattr(shipping, "sign_of", as_answered)
