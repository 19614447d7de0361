"""Tests that reordered and duplicated segments are delivered once and in order."""

from random import Random

import pytest

from distinv.wire.reorder_buffer import Reordering


def take(order: Reordering[str], number: int, taken: list[str]) -> None:
    """Feed one segment to the buffer, as a link receiver does."""
    if number > order.next:
        order.keep(number, str(number), ask_at=number)
    elif number == order.known:
        order.next = order.known = number + 1
        taken.append(str(number))
    elif number == order.next:
        taken.extend(order.close_gap(str(number)))
    order.check()


@pytest.mark.parametrize("seed", range(20))
def test_every_segment_is_delivered_once_and_in_order(seed: int) -> None:
    random = Random(seed)
    order, taken = Reordering[str](10, len, bytes_max=1_000), []
    numbers = [*range(10, 60)] * 2
    random.shuffle(numbers)
    for number in numbers:
        take(order, number, taken)
        assert taken == [str(each) for each in range(10, order.next)]
    assert order.next == order.known == 60
    assert not order.early_bytes


def test_segment_stays_missing_if_buffer_is_full() -> None:
    order, taken = Reordering[str](0, len, bytes_max=2), []
    for number in (3, 2, 1):
        take(order, number, taken)
    assert [*order.gaps] == [0, 1]
    take(order, 0, taken)
    assert taken == ["0"]
    take(order, 1, taken)
    assert taken == ["0", "1", "2", "3"]


def test_giving_up_forgets_all_missing_segments() -> None:
    order = Reordering[str](0, len, bytes_max=9)
    take(order, 2, [])
    order.reveal(5, ask_at=7)
    assert {number: gap.ask_at for number, gap in order.gaps.items()} == {0: 2, 1: 2, 3: 7, 4: 7}
    order.give_up()
    order.check()
    assert order.next == order.known == 0
