"""Corrections of entries that a physical count has made irrelevant."""

from inventory_kit import CheckedStore


def test_correction_that_a_count_contained_can_itself_be_reversed(store: CheckedStore) -> None:
    store.put_item("MUG")
    mistake = store.receive({"MUG": 56})
    store.set_on_hand("MUG", 10, force=True, reason="count")
    correction = store.reverse(mistake.seq)
    again = store.reverse(correction.seq)
    assert [line.quantity for line in again.already_counted] == [56]
    assert store.level("MUG").on_hand == 10
