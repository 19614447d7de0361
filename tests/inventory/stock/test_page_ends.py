"""Where an iteration over the reservations of a partition ends."""

from types import SimpleNamespace

from distinv.api import query_builders
from distinv.api.blocking import run_now
from distinv.api.paging import read_page
from distinv.model import Page

OFFSET = 1_000


def read(ends, *responses):
    """Read one page from a partition that answers with these (numbers, cursor) pairs."""
    remaining = iter(responses)

    async def run(prepared):
        numbers, cursor = next(remaining)
        return Page(tuple(SimpleNamespace(id=OFFSET + number) for number in numbers), cursor)

    page = run_now(read_page(run, query_builders.list_reservations(), ends, OFFSET))
    return [row.id - OFFSET for row in page], page.next


def test_iteration_ends_with_the_reservation_that_was_newest_at_its_start():
    ends = {}
    assert read(ends, ([1, 2], 2), ([5], 5)) == ([1, 2], 2)
    assert read(ends, ([3, 4], 4)) == ([3, 4], 4)
    assert read(ends, ([5, 6], 6)) == ([5], None)


def test_only_page_fixes_the_end_without_another_query():
    ends = {}
    assert read(ends, ([1, 2], None)) == ([1, 2], None)
    assert read(ends, ([1, 2, 3], None)) == ([1, 2], None)
