"""Read the ledger of a `History`, and add up the causes of its entries."""

from collections import Counter

from distinv import calls
from distinv.api import query_builders
from distinv.api.watching import Watch
from support.inventory.history_kit import History, receive


def ledger(history, **filters):
    page = history.read(query_builders.ledger(**filters))
    if page.next is None:
        return list(page)
    return [*page, *ledger(history, **filters | {"after": page.next})]


def watched(history):
    watch = Watch(after=0, prefix="", location=None, kinds=None)
    entries = []
    while (answer := history.read(watch.query())).rows:
        for change in watch.read(answer):
            entries += change.entries
    return entries


def total(entries):
    units = Counter()
    for entry in entries:
        assert sum(entry.breakdown.values()) == entry.delta
        units.update(entry.breakdown)
    return {cause: each for cause, each in units.items() if each}


def booked(history, *steps):
    """Run a command, and return its seq and the sum of its breakdowns."""
    seq = history.run(*steps)
    return seq, total(ledger(history, since=seq))


def stocked(protocol=5, **limits):
    history = History(protocol, **limits)
    history.machine.flush()  # From protocol 5 on, this completes the index of inherited references.
    history.run(calls.put_location("attic"), receive(1_000))
    return history
