"""A clock and other helpers for the tests of `Checkout` on a store."""

from distinv import OrderStatus
from distinv.model import datetime_of
from support.inventory.archiving import archive_up_to, last_command


class Clock:
    minutes = 1

    def __call__(self):
        return self.minutes * 60_000_000

    def later(self):
        """Let enough time pass for a movement to be late, and return the new time."""
        self.minutes += 10
        return datetime_of(self())


def archive(store, clock, seq=None):
    """Let a month pass, and archive the commands up to `seq`, or all of them."""
    clock.minutes += 30 * 24 * 60
    if record := last_command(store.machine, seq or store.seq):
        archive_up_to(store, record.seq)


def mugs(store, location="main"):
    level = store.level("MUG", location)
    return level.on_hand, level.committed


def net(store, location="main", sku="MUG"):
    level = store.level(sku, location)
    return level.on_hand - level.shortfall


def count(store, clock, units, location="main"):
    clock.later()
    store.set_on_hand("MUG", units, location=location, reason="count", force=True)


def answer(checkout, *arguments, **facts):
    """Run the reconciler with this status of order 1, and raise that order's error."""
    answers = {"1": OrderStatus(*arguments, **facts)}
    try:
        return checkout.reconcile(
            lambda number: answers.get(number, OrderStatus("pending")), orders=[1], grace=0
        )
    except ExceptionGroup as group:
        raise group.exceptions[0] from None
