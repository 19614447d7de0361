"""The checkout's property test, with a shop that uses HTTP as the manual describes."""

from collections import Counter
from contextlib import suppress
from functools import partial
from types import SimpleNamespace

import anyio
import pytest
from support.order_histories import RandomShop
from support.parcel_histories import ParcelHistory
from support.sweeps import sweep
from support.web.asgi_caller import Caller

from distinv import InsufficientStock, Line, OutcomeUnknown, ReservationClosed, StaleVersion
from distinv.api.backend import backend_of
from distinv.api.json_values import to_json
from distinv.web import make_app

EXPECTED = InsufficientStock, OutcomeUnknown, ReservationClosed, StaleVersion
ERRORS = {error.code: error for error in EXPECTED}


class HttpCheckout:
    """The methods of a blocking `Checkout`. The routes need only the backend of the store."""

    def __init__(self, store, shop, **settings):
        self.call = Caller(
            make_app(SimpleNamespace(_backend=backend_of(store)), needs_credential=False)
        )
        self.path = f"/checkouts/{shop}"
        self.settings = settings

    def request(self, method, path="", body=None):
        response = anyio.run(partial(self.call, method, self.path + path, to_json(body)))
        if response.status != 200:
            raise ERRORS.get(response.code, AssertionError)(response.json["detail"])
        return response.json

    def put(self, number, state, **fields):
        return self.request("PUT", f"/{number}", {"state": state, **self.settings, **fields})

    def reserve(self, number, lines, preorder):
        order = self.put(number, "placed", lines=lines, preorder=preorder)
        return [Line(**line) for line in order["reserved_lines"]]

    def cancel(self, number):
        self.put(number, "cancelled")

    def ship(self, number, shipped, occurred_at):
        # A PUT states the whole order, but this method is given only the shipped units.
        order = self.request("GET", f"/{number}")
        known = Counter(order["shipped"]) + Counter(order["reserved"]) + Counter(order["waiting"])
        self.put(
            number,
            "shipped" if known <= shipped else "placed",
            lines=known | shipped,
            shipped=shipped,
            occurred_at=occurred_at,
            preorder=bool(order["waiting"]),
        )

    def reconcile(self, status_of, *, grace, orders=()):
        listing = self.request("GET")
        listed = {row.pop("order"): row for row in listing["orders"]}
        errors = []
        for number in dict.fromkeys([*listed, *orders]):
            status = status_of(number)
            if can_skip(status, listed.get(number)):
                continue
            fields = to_json(status)
            fields["parcels"] = [
                {"occurred_at": at, "lines": units} for at, units in status.parcels
            ]
            try:
                with suppress(StaleVersion):
                    self.put(number, **fields, if_version=listing["version"], grace=grace)
            except EXPECTED as error:
                error.add_note(f"While reconciling order {number}.")
                errors.append(error)
        if errors:
            raise ExceptionGroup("Some orders failed", errors)


def can_skip(status, row):
    if status.state != "placed" or status.shipped or status.parcels:
        return False
    return row == {"reserved": status.lines, "waiting": {}, "has_shipments": False}


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(100), default=2))
def test_books_equal_the_shelf_after_a_random_history_over_http(seed, tmp_path):
    RandomShop(seed, tmp_path, HttpCheckout).run(steps=60)


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(50), default=1))
def test_books_equal_the_shelves_of_two_locations_over_http(seed, tmp_path):
    ParcelHistory(seed, tmp_path, HttpCheckout).run(steps=80)
