"""The reversal of a movement that a count contains must say whether goods moved."""

import pytest
from support.dated_shop import DatedShop
from support.inventory.history_kit import History, count, overwrite, receive, reverse, sell

from distinv import InvalidRequest, calls
from distinv.inventory.protocol.rejections import Reason

UNCLEAR = [{}, {"reason": "mistake"}, {"units": 1, "reason": "too small"}, {"late": "apply"}]


@pytest.fixture
def history():
    return History(protocol=10)


@pytest.mark.parametrize("options", UNCLEAR)
@pytest.mark.parametrize("kind", ["applied", "open", "before the entry"])
def test_reverse_of_a_counted_sale_needs_one_of_three_reasons(history, options, kind):
    sold_at = history.moment()
    if kind == "before the entry":
        history.run(count(8))
    sale = history.run(sell(2, sold_at))
    if kind == "applied":
        history.run(count(8))
    elif kind == "open":
        history.stocktake(8)
    assert history.rejection(reverse(sale, **options)) == Reason.REASON_NEEDED
    assert history.mugs() == 8


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"reason": "returned"}, 10),
        ({"reason": "Cancelled"}, 10),
        ({"reason": "canceled"}, 10),
        ({"reason": "correction"}, 8),
        ({"units": 1}, 9),
        ({"location": "main", "reason": "too small"}, 10),
        ({"restock": False}, 8),
    ],
)
def test_reverse_of_a_counted_sale_is_accepted_if_its_meaning_is_clear(history, options, expected):
    sale = history.run(sell(2))
    history.run(count(8))
    history.run(reverse(sale, **options))
    assert history.mugs() == expected


@pytest.mark.parametrize("options", UNCLEAR[:2])
def test_reverse_needs_no_reason_if_no_valid_count_contains_the_sale(history, options):
    before_sale = history.moment()
    sale = history.run(sell(2))
    history.run(count(10, before_sale), count(1, sku="CUP"), count(1, location="back"))
    history.run(reverse(history.run(count(3))))
    history.open_stocktake("back")
    history.run(reverse(sale, **options))
    assert history.mugs() == 10


OTHER_COMMANDS = {
    "delivery": lambda _: [receive(5)],
    "adjustment": lambda _: [calls.adjust({"MUG": -5})],
    "transfer": lambda _: [calls.transfer({"MUG": 5}, "main", "back")],
    "correction": lambda history: [reverse(history.run(receive(5)))],
    "return": lambda history: [reverse(history.run(sell(5)), reason="returned")],
    "count of another item": lambda _: [receive(5), count(7, sku="CUP")],
    "sale and another delivery": lambda _: [sell(5), calls.receive({"CUP": 2})],
}


@pytest.mark.parametrize("reason", ["sent back", "cancelled"])
@pytest.mark.parametrize("figure", [count, overwrite])
@pytest.mark.parametrize("command", OTHER_COMMANDS)
def test_own_words_do_not_say_whether_other_goods_went_back(history, command, figure, reason):
    seq = history.run(*OTHER_COMMANDS[command](history))
    history.run(figure(8))
    assert history.rejection(reverse(seq, reason=reason)) == Reason.REASON_UNCLEAR
    history.run(reverse(seq, reason="correction"))
    assert history.mugs() == 8


def test_counted_goods_cannot_be_returned_by_reversing_a_command_that_also_counts(history):
    seq = history.run(receive(5), count(7, sku="CUP"))
    history.run(count(8))
    assert history.rejection(reverse(seq, 2, reason="returned")) == Reason.REASON_UNCLEAR


@pytest.mark.parametrize("figure", [count, overwrite])
def test_own_words_can_reverse_a_figure_that_a_count_has_followed(history, figure):
    wrong_figure = history.run(figure(3))
    history.run(count(8))
    history.run(reverse(wrong_figure, reason="typo"))
    assert history.mugs() == 8


@pytest.mark.parametrize(
    ("options", "expected"), [({"reason": "returned"}, 6), ({"reason": "correction"}, 8), ({}, 8)]
)
def test_reverse_of_a_counted_delivery_is_a_correction_by_default(history, options, expected):
    delivery = history.run(receive(5))
    history.run(count(8))
    history.run(reverse(delivery, 2, **options))
    assert history.mugs() == expected


def test_own_words_can_reverse_a_count_and_a_delivery_that_follows_it(history):
    wrong_count = history.run(count(8))
    delivery = history.run(receive(5))
    history.run(reverse(delivery, reason="typo"))
    assert history.mugs() == 8
    history.run(reverse(wrong_count, reason="typo"))
    assert history.mugs() == 10


def test_reverse_of_a_counted_sale_needs_no_reason_under_protocol_9():
    history = History(protocol=9)
    sale = history.run(sell(2))
    history.run(count(8))
    history.run(reverse(sale))
    assert history.mugs() == 8
    history.configure(10)
    history.run(reverse(sale, reason="returned"))
    assert history.mugs() == 10


def test_reverse_of_a_reservation_names_its_version():
    with DatedShop() as shop:
        parcel = shop.fulfill(shop.reserve({"MUG": 2}, commit=True))
        with pytest.raises(InvalidRequest, match=r"`\.version`"):
            calls.reverse(parcel)
        shop.reverse(parcel.version)
        assert shop.mugs == 20
