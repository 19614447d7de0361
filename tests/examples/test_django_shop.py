"""The Django example: one schedule for each way in which a checkout can fail.

After every test, one run of the reconciler must make money, orders and stock agree.
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from unittest.mock import patch
from urllib.parse import urlsplit

import django
import pytest
from anyio.from_thread import start_blocking_portal
from django.conf import settings
from django.core.management import CommandError, call_command
from django.db import OperationalError, connection, connections, transaction
from django.test import Client

from distinv import IdempotencyKeyReused, InventoryStore, OutcomeUnknown, calls
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.sync import Checkout, LiveStock
from distinv.testing import MemoryCluster
from distinv.testing.log_services import is_installed, log_service

sys.path.append(str(Path(__file__).parents[2] / "examples"))
with patch.dict("os.environ", DJANGO_SETTINGS_MODULE="django_shop.settings", SHOP_POSTGRESQL=""):
    settings.LOGGING_CONFIG = None  # Leave the logging of other tests alone.
    django.setup()

from django_shop import checkout, payments, views
from django_shop.models import Order
from django_shop_check import __main__ as check
from django_shop_check.audit import audit_money, audit_stock

time.tzset()  # Django has switched the process to its default time zone.

OPENING = {"MUG": 3, "VASE": 1}
LAST_UNIT = {"VASE": 1}
on_both_databases = pytest.mark.parametrize(
    "database",
    ["sqlite", pytest.param("postgresql", marks=[pytest.mark.slow, pytest.mark.extended])],
    indirect=True,
)


class Killed(BaseException):
    """No handler of the shop catches this, and the database rolls back, as after a real kill."""


@pytest.fixture(scope="module")
def postgresql():
    if not is_installed("postgresql"):
        pytest.skip("postgresql is not installed")
    with ExitStack() as stack:
        portal = stack.enter_context(start_blocking_portal())
        service = portal.wrap_async_context_manager(log_service("postgresql", nodes=1))
        url = urlsplit(stack.enter_context(service).url)
        yield {
            "ENGINE": "django.db.backends.postgresql",
            "NAME": url.path.removeprefix("/"),
            "HOST": url.hostname,
            "PORT": url.port,
            "USER": url.username,
            "OPTIONS": {},
        }


@pytest.fixture
def database(request, tmp_path):
    """An empty orders table. A worker that would wait for a lock gets an error instead."""
    no_waiting = connections.settings["default"]["OPTIONS"] | {"timeout": 0}
    options = {"NAME": tmp_path / "shop.sqlite3", "OPTIONS": no_waiting}
    if getattr(request, "param", "sqlite") == "postgresql":
        options = request.getfixturevalue("postgresql")
    with patch.dict(connections.settings["default"], options):
        connections["default"] = connections.create_connection("default")
        call_command("migrate", run_syncdb=True, verbosity=0)
        Order.objects.all().delete()
        yield
        connection.close()


@pytest.fixture
def store(database, tmp_path, monkeypatch):
    with InventoryStore() as store:
        for sku in OPENING:
            store.put_item(sku)
        store.receive(OPENING)
        monkeypatch.setattr(checkout, "inventory", store)
        monkeypatch.setattr(settings, "PAYMENTS_FILE", tmp_path / "payments.sqlite3")
        monkeypatch.setattr(settings, "LOCK_TIMEOUT", "1ms")
        yield store
        call_command("reconcile")
        assert problems(store) == []


def problems(store):
    orders = {order["number"]: order for order in Order.objects.values()}
    money = payments._execute("SELECT id, state, cents FROM payments")
    return [*audit_money(orders, money), *audit_stock(orders, OPENING, store)]


def browser():
    return Client(headers={"host": "localhost"})


def post(action, number=1, form=None):
    return browser().post(f"/orders/{number}/{action}", form, "application/json").status_code


def pay(card="ok", basket=LAST_UNIT, number=1):
    return post("pay", number, {"basket": basket, "card": card})


def state(number=1):
    return browser().get(f"/orders/{number}").json()["state"]


@contextmanager
def after(step, action):
    """Run an action once, when the function with the name `step` has returned."""
    owners = (Checkout, checkout, payments, views, connections["default"])
    owner = next(owner for owner in owners if hasattr(owner, step))
    function = getattr(owner, step)
    pending = [action]

    def hooked(*args, **kwargs):
        result = function(*args, **kwargs)
        if pending:
            pending.pop()()
        return result

    with patch.object(owner, step, hooked):
        yield
    assert not pending, f"{step} was not called"


def fail_after(step, work, error=Killed):
    def fail():
        raise error

    with after(step, fail), pytest.raises(error):
        work()


def time_out(owner, name, error):
    """Let a call of a checkout time out, and return a function that makes it arrive."""
    with patch.object(owner, name, side_effect=error) as call:
        assert pay() == 504
    return partial(getattr(owner, name), *call.call_args.args, **call.call_args.kwargs)


def in_another_worker(work):
    with ThreadPoolExecutor(1) as worker:
        result = worker.submit(work)
        worker.submit(connections.close_all)
    return result.result()


@pytest.mark.slow
def test_repeated_requests_pay_and_ship_once(store):
    assert [pay(), pay(), post("ship"), post("ship"), pay()] == [200] * 5
    assert post("cancel") == 409
    assert store.level("VASE").on_hand == 0


@pytest.mark.slow
def test_cancelled_order_is_refunded_and_stays_cancelled(store):
    assert [pay(), post("cancel"), post("cancel")] == [200] * 3
    assert problems(store) == []
    assert [pay(), post("ship")] == [409, 409]


@pytest.mark.slow
def test_second_try_after_a_decline_has_its_own_reservation(store):
    assert [pay("declined"), post("ship"), pay(), pay(number=2)] == [402, 409, 200, 409]


@pytest.mark.slow
def test_second_try_is_refused_if_the_unit_was_sold_meanwhile(store):
    assert [pay("declined"), pay(number=2), pay()] == [402, 200, 409]


@pytest.mark.slow
def test_basket_can_change_until_it_is_paid(store):
    assert pay(basket={"MUG": 4}) == 409
    assert pay("declined", {"MUG": 3}) == 402
    assert pay("timeout", {"MUG": 2}) == 504
    assert pay(basket={"MUG": 1}) == 409
    assert Order.objects.get().basket == {"MUG": 2}


@pytest.mark.slow
@pytest.mark.parametrize(
    "basket", [7, "MUG", {}, {"EBOOK": -1}, {"MUG": -1}, {"MUG": "1"}, {"MUG": [1]}]
)
def test_invalid_basket_is_rejected(store, basket):
    assert pay(basket=basket) == 400


@pytest.mark.slow
@pytest.mark.parametrize("error", [Killed, RuntimeError])
@pytest.mark.parametrize("card", ["ok", "declined"])
@pytest.mark.parametrize("step", ["reserve", "create", "charge", "respond"])
def test_own_orphan_does_not_block_a_retry(store, step, card, error):
    fail_after(step, partial(pay, card), error)
    assert not Order.objects.exists()
    assert pay() == 200
    assert problems(store) == []


@pytest.mark.slow
@pytest.mark.parametrize(("step", "outcome"), [("create", "unpaid"), ("charge", "paid")])
def test_reconciler_finishes_for_a_killed_worker_and_a_killed_reconciler(store, step, outcome):
    fail_after(step, pay)
    assert problems(store)
    fail_after("close", checkout.reconcile)
    assert checkout.reconcile()
    assert state() == outcome


@pytest.mark.slow
def test_retry_after_a_payment_timeout_does_not_pay_again(store):
    assert [pay("timeout", {"MUG": 1}), pay("ok", {"MUG": 1})] == [504, 200]


@pytest.mark.slow
def test_cancellation_refunds_a_payment_that_was_never_recorded(store):
    assert [pay("timeout"), pay(number=2), post("cancel"), pay(number=2)] == [504, 409, 200, 200]


@pytest.mark.slow
def test_late_charge_cannot_pay_for_released_goods(store):
    arrive = time_out(payments, "charge", payments.PaymentUnknown)
    assert checkout.reconcile()
    assert pay(number=2) == 200
    arrive()


@pytest.mark.slow
def test_late_reserve_does_not_block_the_retry_that_it_overtakes(store):
    arrive = time_out(backend_of(store), "send", OutcomeUnknown)
    with after("settle_payments", lambda: run_now(arrive())):
        assert pay() == 200


@pytest.mark.slow
def test_late_reserve_of_a_paid_order_is_rejected(store):
    arrive = time_out(backend_of(store), "send", OutcomeUnknown)
    assert pay(basket={"MUG": 1}) == 200
    with pytest.raises(IdempotencyKeyReused):
        run_now(arrive())


@pytest.mark.slow
@pytest.mark.parametrize("action", ["ship", "cancel"])
def test_rollback_neither_ships_nor_refunds(store, action):
    pay()
    fail_after("respond", partial(post, action), RuntimeError)
    assert (state(), problems(store)) == ("paid", [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "step"),
    [("ship", "commit"), ("ship", "ship"), ("cancel", "commit"), ("cancel", "refund")],
)
def test_committed_decision_of_a_killed_worker_is_carried_out(store, action, step):
    pay()
    fail_after(step, partial(post, action))
    assert state() != "paid"


@pytest.mark.slow
@on_both_databases
@pytest.mark.parametrize("is_new", [True, False])
@pytest.mark.parametrize("step", ["reserve", "charge", "respond"])
def test_reconciler_and_double_click_wait_for_an_open_transaction(store, step, is_new):
    def race():
        assert not checkout.reconcile()
        with pytest.raises(OperationalError, match="lock"), transaction.atomic():
            checkout.check_out("1", LAST_UNIT, "ok")
        assert store.available("VASE") == 0

    if not is_new:
        pay("declined")
    with after(step, partial(in_another_worker, race)):
        assert pay() == 200


@pytest.mark.slow
@on_both_databases
def test_second_reconciler_waits_for_the_first(store):
    def race():
        assert not in_another_worker(checkout.reconcile)

    fail_after("reserve", pay)
    with after("settle_payments", race):
        assert checkout.reconcile()


@pytest.mark.slow
def test_reconciler_continues_after_a_failure_and_reports_it(store):
    for number in 1, 2:
        pay("timeout", {"MUG": 1}, number)
    answers = [payments.PaymentUnknown, True, payments.PaymentUnknown]
    with patch.object(payments, "close", side_effect=answers), pytest.raises(CommandError):
        call_command("reconcile")
    assert state(2) == "paid"


@pytest.mark.slow
@pytest.mark.parametrize("reference", [None, "till-1", "web-1"])
def test_reconciler_ignores_other_sales_channels(store, reference):
    other = store.reserve(LAST_UNIT, commit=True, reference=reference)
    assert checkout.reconcile()
    assert (store.available("VASE"), Order.objects.count()) == (0, 0)
    store.release(other)


@pytest.mark.slow
@pytest.mark.parametrize("units", [1, 2])
def test_order_is_not_refunded_once_a_parcel_has_left(store, units):
    pay(basket={"MUG": 2})
    store.fulfill(next(store.iter_reservations()), {"MUG": units}, happened=True)
    assert [post("cancel"), post("ship")] == [409, 200]


@pytest.mark.slow
def test_order_whose_goods_were_released_and_sold_can_only_be_cancelled(store):
    pay()
    held = next(store.iter_reservations())
    # Release 1.1 needed no `amend`.
    store.execute([calls.amend(held.id, held.lines), calls.release(held.id)])
    assert [pay(number=2), post("ship"), post("cancel")] == [200, 409, 200]


@pytest.mark.slow
def test_reconciler_books_the_orders_that_a_restored_inventory_lacks(store):
    with InventoryStore() as lost, patch.object(checkout, "inventory", lost):
        lost.put_item("MUG")
        lost.receive({"MUG": 3})
        assert [pay("ok", {"MUG": 1}, 1), pay("ok", {"MUG": 2}, 2), post("ship")] == [200] * 3
    Order.objects.filter(number=2).update(changed_at=settings.CHECKOUT_SINCE)
    assert checkout.reconcile()
    assert (store.level("MUG").on_hand, store.level("MUG").committed) == (2, 2)


def test_sellable_units_of_a_basket_include_those_of_its_failed_attempt(store):
    fail_after("reserve", pay)
    for number, vases in (1, 1), (2, 0):
        response = browser().get(f"/orders/{number}/sellable?sku=MUG&sku=VASE&sku=EBOOK")
        assert response.json() == {"MUG": 3, "VASE": vases}


@pytest.mark.slow
def test_retry_with_another_total_is_not_confirmed(store):
    assert pay("timeout") == 504
    with patch.object(checkout, "PRICE_CENTS", 4500):
        assert pay() == 409
    assert pay(basket=LAST_UNIT | {"EBOOK": 1}) == 409
    assert Order.objects.get().cents == 500


@pytest.mark.slow
@pytest.mark.parametrize("action", ["ship", "cancel"])
def test_payment_for_an_order_without_stock_survives_crashes(store, action):
    fail_after("charge", partial(pay, basket={"EBOOK": 1}))
    assert checkout.reconcile()
    assert state() == "paid"
    fail_after("commit", partial(post, action))


def test_sqlite_request_takes_the_lock_before_it_reads(store):
    """SQLite does not wait for the write lock on behalf of a transaction that has already read."""
    pay()
    with transaction.atomic(), pytest.raises(OperationalError, match="lock"):
        in_another_worker(transaction.atomic(Order.objects.count))


@pytest.mark.slow
def test_pages_answer_while_a_checkout_has_the_lock(store, monkeypatch):
    def browse():
        assert browser().get("/products/MUG").status_code == 200
        assert state() == "unpaid"

    monkeypatch.setattr(views, "stock", store)
    pay("declined")
    with after("reserve", partial(in_another_worker, browse)):
        assert pay() == 200


@transaction.atomic
def open_page():
    return checkout.open_payment_page("1", LAST_UNIT)


def leave_page(url, outcome):
    """End a payment page at the provider, and deliver its webhook."""
    statement = "UPDATE payments SET state = ? WHERE id = ? AND state = 'pending'"
    payments._execute(statement, outcome, urlsplit(url).path.removeprefix("/"))
    checkout.status_of("1")
    assert checkout.reconcile()


@pytest.mark.slow
@pytest.mark.parametrize(("outcome", "available"), [("paid", 0), ("expired", 1)])
def test_payment_page_keeps_the_goods_until_it_ends(store, outcome, available):
    page = open_page()
    assert checkout.reconcile()
    assert store.available("VASE") == 0
    leave_page(page, outcome)
    assert store.available("VASE") == available


@pytest.mark.slow
def test_old_payment_page_neither_pays_nor_closes_the_new_one(store):
    old = open_page()
    new = open_page()
    leave_page(old, "paid")
    assert state() == "unpaid"
    leave_page(new, "paid")
    assert (state(), open_page()) == ("paid", None)


@pytest.mark.slow
def test_cancellation_closes_the_payment_page(store):
    page = open_page()
    assert [post("cancel"), pay(number=2)] == [200, 200]
    leave_page(page, "paid")


@pytest.mark.slow
@pytest.mark.parametrize("card", ["ok", "declined"])
@pytest.mark.parametrize("step", ["reserve", "charge", "respond"])
def test_cart_is_paid_once_after_a_failed_attempt(store, step, card):
    store.reserve(LAST_UNIT, reference=checkout.stock().reference(1))
    fail_after(step, partial(pay, card))
    assert [pay(), pay()] == [200, 200]


@pytest.mark.slow
def test_product_page(monkeypatch):
    with MemoryCluster(1).blocking_client() as inventory:
        monkeypatch.setattr(views, "stock", LiveStock(inventory))
        inventory.put_item("MUG")
        inventory.receive({"MUG": 3})
        assert browser().get("/products/MUG").json()["available"] == 3
        assert browser().get("/products/CUP").status_code == 404


@pytest.mark.slow
def test_shop_under_gunicorn_survives_killed_workers_and_a_killed_leader(run_main):
    report = run_main(check, "--checkouts=30", "--workers=4", "--leader-kills=1")
    assert report["problems"] == []
    for kind in "kill -9 after", "rollback after", "payments declined", "payments paid":
        assert any(event.startswith(kind) for event in report["events"]), kind
