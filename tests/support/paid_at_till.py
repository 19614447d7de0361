"""Answer the question about `paid` in tests whose goods leave the moment they are paid for."""

import pytest

from distinv.files.booking.orders import shipping, stages
from distinv.files.booking.orders.verdicts import Status


@pytest.fixture
def paid_at_till(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let every import read `paid` as if the user had answered that it means `shipped`."""
    sign_of = stages.sign_of

    def as_answered(status: Status) -> stages.Sign:
        sign = sign_of(status)
        return stages.Sign.GONE if sign is stages.Sign.PAID else sign

    monkeypatch.setattr(stages, "sign_of", as_answered)
    monkeypatch.setattr(shipping, "sign_of", as_answered)
