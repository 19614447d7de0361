"""The methods ask whether a count that found a surplus has included a record's goods."""

import pytest
from support.checked_store import intercept
from support.inventory.incoming_shop import lines_of, on_hand, send_truck

from distinv import AnswerNeeded, Rejected, calls
from distinv.api.backend import backend_of
from distinv.credentials import make_claims
from distinv.inventory.protocol.queries import LedgerQuery

TRUCKLOAD = {"MUG": 12}


@pytest.fixture
def counted(shop):
    """Hamburg has counted the 12 mugs of the truck, whose arrival nobody has entered."""
    send_truck(shop)
    count(shop, 12)


def count(shop, quantity, location="hamburg"):
    shop.wait(60)
    shop.set_on_hand("MUG", quantity, location=location, force=True, reason="count")
    shop.wait(1)


def answers_to(method, *arguments, **options):
    with pytest.raises(AnswerNeeded, match="may already include the goods of 'truck'") as caught:
        method(*arguments, **options)
    (question,) = caught.value.questions
    return [answer.added_to(options) for answer in question.answers]


@pytest.mark.parametrize(("answer", "mugs"), [(0, 12), (1, 24)], ids=["included", "later"])
@pytest.mark.parametrize(
    "options",
    [
        {"against": "truck"},
        {"against": "truck", "happened": True},
        {"reference": "truck", "location": "hamburg"},
    ],
)
def test_arrival_asks_whether_the_count_included_it(shop, counted, options, answer, mugs):
    shop.receive(TRUCKLOAD, **answers_to(shop.receive, TRUCKLOAD, **options)[answer])
    assert (on_hand(shop)["hamburg"], lines_of(shop, "truck")["MUG"]) == (mugs, (12, 12, 0))


def test_question_names_a_later_count_that_may_include_the_goods(shop, counted):
    with pytest.raises(AnswerNeeded) as caught:
        shop.receive(TRUCKLOAD, against="truck")
    assert "state their time" not in str(caught.value)
    count(shop, 24)
    with pytest.raises(AnswerNeeded, match=r"between it and the count on .* state their time"):
        shop.receive(TRUCKLOAD, against="truck")


def test_reversed_arrival_is_dated_before_its_count_again(shop, counted):
    included = answers_to(shop.receive, TRUCKLOAD, against="truck")[0]
    shop.reverse(shop.receive(TRUCKLOAD, **included).seq, reason="correction")
    shop.receive(TRUCKLOAD, **answers_to(shop.receive, TRUCKLOAD, against="truck")[0])
    assert on_hand(shop)["hamburg"] == 12


def test_goods_of_an_older_count_do_not_explain_a_surplus(shop):
    earlier = shop.receive({"MUG": 1}, location="hamburg").at
    count(shop, 21)
    send_truck(shop)
    count(shop, 33)
    shop.receive({"MUG": 20}, location="hamburg", occurred_at=earlier, happened=True)
    assert answers_to(shop.receive, TRUCKLOAD, against="truck")


def test_kit_is_asked_about_by_its_parts(shop, counted):
    shop.put_item("SET", components={"MUG": 6})
    assert answers_to(shop.receive, {"SET": 2}, against="truck")


@pytest.mark.parametrize(("answer", "mugs"), [(0, 20), (1, 32)], ids=["included", "later"])
def test_returned_shipment_asks_about_a_count_of_its_source(shop, answer, mugs):
    send_truck(shop)
    count(shop, 20, "main")
    shop.wait(300)
    options = answers_to(shop.close_incoming, "truck", goods="returned")[answer]
    shop.close_incoming("truck", **options)
    assert on_hand(shop) == {"main": mugs}


def test_count_without_a_surplus_or_before_the_record_raises_no_question(shop):
    count(shop, 3)
    send_truck(shop)
    shop.receive({"MUG": 6}, against="truck")
    count(shop, 8)
    shop.receive({"MUG": 6}, against="truck")
    assert on_hand(shop)["hamburg"] == 14


def test_dated_call_execute_and_credential_without_read_are_not_asked(shop, counted):
    shop.receive({"MUG": 1}, against="truck", occurred_at=shop.wait(1))
    shop.execute([calls.receive({"MUG": 1}, against="truck")])
    backend_of(shop).claims = make_claims("dock", "receive")
    shop.receive({"MUG": 1}, against="truck")
    assert on_hand(shop)["hamburg"] == 15


def test_retry_is_replayed_without_the_question(shop):
    send_truck(shop)
    shop.receive({"MUG": 6}, against="truck", idempotency_key="pallet")
    count(shop, 12)
    assert shop.receive({"MUG": 6}, against="truck", idempotency_key="pallet").replayed


def test_repeated_note_is_refused_instead_of_asked_about(shop):
    send_truck(shop)
    shop.receive({"MUG": 6}, against="truck", reference="DN-1")
    count(shop, 12)
    with pytest.raises(Rejected, match="second pallet"):
        shop.receive({"MUG": 6}, against="truck", reference="DN-1")


def test_question_reads_no_history_from_before_the_record(shop):
    for _ in range(30):
        shop.receive({"MUG": 1}, location="hamburg")
    shop.wait(1)
    began = send_truck(shop)
    count(shop, 42)
    seqs = []

    def note_entries(query, prepared):
        found = query(prepared)
        if isinstance(prepared.query, LedgerQuery):
            seqs.extend(entry.seq for entry in found)
        return found

    intercept(shop, "query", note_entries)
    answers_to(shop.receive, TRUCKLOAD, against="truck")
    assert min(seqs) >= began
