"""Reservations, stocktakes, and the commands that other programs must take back."""

import pytest
from support.overwrites import send_overwrite
from support.undoing import before_command, reasons, results, undo

from distinv import PermissionDenied, calls
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.history.reading import commands_after
from distinv.api.till_references import reference_of
from distinv.files.booking.history.marks import ORDER_KEY
from distinv.inventory.protocol.history import KIND_NAMES, Kind
from distinv.undoing.orders import OrderHistory


def test_undo_has_nothing_to_do_for_a_mistaken_reservation_that_was_released(shop):
    reservation = shop.reserve({"MUG": 1})
    shop.release(reservation)
    outcome = undo(shop, reservation.version)
    assert (results(outcome), outcome.leftovers) == (["nothing to undo"], [])


def test_undo_names_a_reservation_whose_release_is_refused(shop, monkeypatch):
    reservation = shop.reserve({"MUG": 1})

    def refuse():
        raise PermissionDenied("This credential cannot sell.")

    before_command(shop, monkeypatch, 1, refuse)
    outcome = undo(shop, reservation.version)
    assert results(outcome) == ["left"]
    assert "release it by hand. This credential cannot sell." in reasons(outcome)
    assert shop.get_reservation(reservation).state == "held"


@pytest.mark.parametrize(
    ("mistake", "result", "remedy"),
    [
        (calls.commit, "left", "stays. Amend or release it"),
        (calls.release, "left", "is not opened again"),
        (calls.fulfill, "partly undone", "is not opened again"),
    ],
)
def test_undo_names_a_real_reservation_that_a_mistake_has_changed(shop, mistake, result, remedy):
    number = shop.reserve({"MUG": 2}, reference="order 7").id
    outcome = undo(shop, shop.execute([mistake(number)]).seq)
    assert results(outcome) == [result]
    name = f"reservation {number} (order 7) on the stock of 'MUG' at 'main'"
    assert f"{name} {remedy}" in reasons(outcome)
    assert shop.level("MUG").on_hand == 20


def test_undo_keeps_a_real_reservation_that_an_operation_of_a_later_release_has_changed(
    shop, clock, monkeypatch
):
    number = shop.reserve({"MUG": 2}, reference="order 7").id
    clock.advance(seconds=1)
    mistake = shop.amend(number, {"MUG": 3}).version
    monkeypatch.delitem(KIND_NAMES, Kind.AMEND)
    outcome = undo(shop, mistake)
    assert shop.get_reservation(number).state == "held"
    assert results(outcome) == ["left"]
    assert "stays. Amend or release it" in reasons(outcome)


def test_order_history_keeps_nothing_of_reservations_that_no_mistake_has_created(shop):
    """The memory of an undo must not grow with the real orders since the mistake."""
    first = shop.seq
    shop.fulfill(shop.commit(shop.reserve({"MUG": 1})))
    commands = run_now(commands_after(backend_of(shop), first, 10))
    assert len(commands) == 3
    history = OrderHistory()
    for command in commands:
        history.add(command, is_selected=False)
    assert vars(history) == vars(OrderHistory())


@pytest.mark.parametrize(
    ("end", "is_end_selected", "is_named", "stock"),
    [
        (calls.apply_count, True, False, 20),
        (calls.apply_count, False, True, 3),
        (calls.discard_count, True, True, 20),
        (calls.discard_count, False, False, 20),
    ],
)
def test_undo_names_a_mistaken_line_unless_its_stocktake_ends_without_effect(
    shop, end, is_end_selected, is_named, stock
):
    number = shop.open_count().id
    line = shop.execute([calls.record_count(number, {"MUG": 3})]).seq
    last = shop.execute([end(number)]).seq
    outcome = undo(shop, line, last) if is_end_selected else undo(shop, line)
    assert (f"stocktake {number} stays. Check the stock of 'MUG'" in reasons(outcome)) == is_named
    assert shop.available("MUG") == stock


@pytest.mark.parametrize(
    ("mark", "remedy"),
    [
        ({"reference": reference_of("front", "1")}, "call `void` on that `Till`"),
        ({"reference": "checkout:web:7"}, "let the `Checkout` book the difference"),
        ({"idempotency_key": f"{ORDER_KEY}17"}, "run `distinv import --undo ID`"),
    ],
)
def test_undo_leaves_a_sale_to_its_owner_and_adds_a_count_after_a_stock_list(shop, mark, remedy):
    sale = shop.ship({"MUG": 3}, **mark).seq
    assert reasons(undo(shop, sale)).endswith(remedy)
    assert shop.available("MUG") == 17
    send_overwrite(shop, "MUG", 31)
    assert f"{remedy}. Count the items afterwards" in reasons(undo(shop, sale))
    assert shop.available("MUG") == 31


def test_undo_considers_that_a_person_may_have_reversed_the_sale_of_a_till(shop):
    seq = shop.reverse(shop.ship({"MUG": 3}, reference=reference_of("front", "1")).seq).seq
    advice = reasons(undo(shop, seq))
    assert advice.startswith(f"if a person has entered it, run `distinv reverse {seq}`. Otherwise")
    assert "call `void`" in advice
