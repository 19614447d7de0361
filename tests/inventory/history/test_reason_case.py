"""The letter case of the reasons that decide the stock, before protocol 6 and from then on."""

import pytest
from support.inventory.history_kit import History, count, overwrite, receive, reverse, sell
from support.inventory.inventory_kit import outcome


def back_dated_count(history, spell):
    counted_at = history.moment()
    history.run(sell(2))
    history.run(overwrite(7, reason=spell("count"), occurred_at=counted_at))


def delivery_sent_back(history, spell):
    history.run(count(10))
    history.run(reverse(history.delivery, 3, reason=spell("returned")))


def corrected_sale(history, spell):
    sale = history.run(sell(2))
    history.run(count(10))
    history.run(reverse(sale, reason=spell("correction")))


def returned_exchange(history, spell):
    exchange = history.run(receive(3, reason=spell("returned")), sell(1))
    history.run(reverse(exchange, reason="returned"))


STORIES = [
    (back_dated_count, 5, 7),
    (delivery_sent_back, 7, 10),
    (corrected_sale, 10, 12),
    (returned_exchange, 13, 10),
]
"""Each story, with the stock if its reason has its meaning, and if it is free text."""


@pytest.mark.slow
@pytest.mark.parametrize(("story", "meant", "_"), STORIES)
@pytest.mark.parametrize("spell", [str.lower, str.title, str.upper])
def test_reason_decides_the_stock_in_any_letter_case(story, meant, _, spell):
    history = History(6)
    story(history, spell)
    assert history.mugs() == meant
    assert history.machine.problems() == []


@pytest.mark.slow
@pytest.mark.parametrize(("story", "_", "as_text"), STORIES)
@pytest.mark.parametrize("protocol", [4, 5])
def test_released_protocols_take_a_capitalized_reason_as_text(story, _, as_text, protocol):
    history = History(protocol)
    story(history, str.title)
    assert history.mugs() == as_text


@pytest.mark.parametrize(
    ("original", "reason", "mugs"), [(sell(2), "Correction", 22), (receive(2), "Returned", 20)]
)
def test_booked_reversal_keeps_its_meaning_after_the_upgrade(original, reason, mugs):
    history = History(5)
    seq = history.run(original)
    in_between = history.moment()
    history.run(reverse(seq, reason=reason))
    history.configure(6)
    history.run(count(20, in_between))
    assert history.mugs() == mugs


def test_booked_overwrite_does_not_become_a_count_after_the_upgrade():
    history = History(5)
    before = history.moment()
    history.run(overwrite(7, reason="Count"))
    history.configure(6)
    assert not history.is_counted(before)


def test_retry_with_a_capitalized_reason_is_replayed_after_the_upgrade():
    history = History(5)
    call = overwrite(7, reason="Count", idempotency_key="sheet-1")
    session = history.open(nonce=2)
    first = outcome(history.send(session, 1, call, 1))
    history.configure(6)
    again = outcome(history.send(session, 2, call, 2))
    assert (again.seq, again.replayed) == (first.seq, True)


def test_ledger_keeps_the_spelling_of_a_reason_that_does_not_decide_the_stock():
    history = History(6)
    for call in (
        sell(1, reason="Damaged"),
        receive(1, reason="Returned"),
        overwrite(20, reason="Correction"),
        reverse(history.delivery, 1, reason="Count"),
    ):
        (effect,) = history.record(history.run(call)).effects
        assert effect.about == call.operations[0].about
