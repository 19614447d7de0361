"""The Django shop with faults.

gunicorn serves `application`, which injects the fault that a request names in its Fault header.
Run as a script, this module reconciles continuously. Each fault is recorded when it really occurs.
"""

import fcntl
import inspect
import os
import signal
import threading
import time
from contextlib import suppress

from django.conf import settings
from django.db.backends.base.base import BaseDatabaseWrapper
from django_shop import wsgi

# isort: split
# Models can be imported only after `wsgi` has set up Django.
from django_shop import checkout, payments, views

from distinv import DistinvError, OutcomeUnknown
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.sync import Checkout

DELAY_S = 0.2
fault = ""
"""The fault of the current request. A worker serves one request at a time."""


def record(event):
    with open(settings.DATA_DIR / "events", "a") as events:
        events.write(event + "\n")


def inject_after(owner, name, step):
    """Let a request die, fail or pause after a function has returned."""
    function = getattr(owner, name)

    def faulty(*args, **kwargs):
        result = function(*args, **kwargs)
        if fault == f"kill -9 after {step}":
            record(fault)
            os.kill(os.getpid(), signal.SIGKILL)
        if fault == f"rollback after {step}":
            record(fault)
            raise RuntimeError(fault)
        if fault == f"pause after {step}":  # Long enough for a reconciler to find the attempt.
            record(fault)
            time.sleep(3 * DELAY_S)
        return result

    setattr(owner, name, faulty)


def inject_delay(owner, name, step, error):
    """Let a call time out, and take effect afterwards."""
    function = getattr(owner, name)

    def arrive(*args, **kwargs):
        with suppress(DistinvError):
            result = function(*args, **kwargs)
            if inspect.iscoroutine(result):
                run_now(result)
            record(f"late {step}")

    def faulty(*args, **kwargs):
        if fault != f"late {step}":
            return function(*args, **kwargs)
        threading.Timer(DELAY_S, arrive, args, kwargs).start()
        raise error

    setattr(owner, name, faulty)


def mark_busy(number, event):
    """Return a file that marks the order while it is open. Record `event` if a request has one."""
    mark = (settings.DATA_DIR / f"busy-{number}").open("w")
    try:
        fcntl.flock(mark, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        record(event)
    return mark


def application(environ, start_response):
    global fault
    fault = environ.get("HTTP_FAULT", "")
    number = environ["PATH_INFO"].split("/")[2]
    with mark_busy(number, "double click in two workers at once"):
        return wsgi.application(environ, start_response)


def reconcile_continuously():
    lock_order = checkout.lock_order
    settle_payments = checkout.settle_payments
    reconcile = Checkout.reconcile

    def observed_lock(number):
        mark_busy(number, "reconciler met a running request").close()
        return lock_order(number)

    def observed_settle(order):
        before = order.state
        settle_payments(order)
        if order.state != before:
            record("reconciler recovered a payment")

    def observed_reconcile(*args, **kwargs):
        for _ in reconcile(*args, **kwargs):
            record("reconciler corrected the stock")

    Checkout.reconcile = observed_reconcile
    checkout.lock_order = observed_lock
    checkout.settle_payments = observed_settle
    while True:
        with suppress(DistinvError):
            checkout.reconcile()
        time.sleep(DELAY_S)


if __name__ == "__main__":
    reconcile_continuously()
else:
    inject_after(Checkout, "reserve", "reserve")
    inject_after(payments, "charge", "charge")
    inject_after(payments, "refund", "refund")
    inject_after(views, "respond", "the view")
    inject_after(BaseDatabaseWrapper, "commit", "the commit")
    # Only the command is late, and not the read on which it is based.
    inject_delay(
        backend_of(checkout.inventory), "send", "reserve", OutcomeUnknown("injected timeout")
    )
    inject_delay(payments, "charge", "charge", payments.PaymentUnknown())
