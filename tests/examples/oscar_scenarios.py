"""The scenarios of test_oscar_shop.py, as a program, because Django's settings are global.

Each payment and each reconciler runs in a forked worker, with its own connections.
"""

# ruff: noqa: E402

import multiprocessing
import sys
from unittest.mock import patch
from uuid import uuid4

import django

django.setup()

from django.apps import apps
from django.conf import settings
from django.contrib.auth.models import User
from django.core.management import call_command
from django.db import connection
from django.test import Client
from django.utils import timezone
from oscar.apps.order.models import Order
from oscar.apps.payment.exceptions import RedirectRequired
from oscar.test.factories import create_offer, create_product
from oscar_shop import stock
from oscar_shop.checkout import views
from oscar_shop.reconciler import reconcile as run_reconciler
from support.polling import eventually_blocking

from distinv.sync import Checkout, InventoryClient

THANK_YOU = "/checkout/thank-you/"
inventory = InventoryClient(sys.argv[1], servers=[sys.argv[2]])


class Worker:
    """A process that calls a function, and may pause before a method of the payment view."""

    def __init__(self, function, *arguments, pause_before=None):
        self.pipe, pipe = multiprocessing.Pipe()

        def pause(*args, **kwargs):
            pipe.send("paused")
            pipe.recv()
            return method(*args, **kwargs)

        def run():
            self.pipe.close()
            if pause_before:
                setattr(views.PaymentDetailsView, pause_before, pause)
            pipe.send(function(*arguments))

        method = pause_before and getattr(views.PaymentDetailsView, pause_before)
        connection.close()  # The worker must not inherit this connection.
        self.process = multiprocessing.get_context("fork").Process(target=run, daemon=True)
        self.process.start()
        pipe.close()
        if pause_before:
            assert self.pipe.recv() == "paused"

    def resume(self):
        self.pipe.send("resume")

    def kill(self):
        self.process.kill()
        self.process.join()

    def result(self):
        result = self.pipe.recv()
        self.process.join()
        return result


class Customer:
    def __init__(self, *products, staff=False):
        name = uuid4().hex
        self.user = User.objects.create(
            username=name, email=f"{name}@example.com", is_staff=staff, is_superuser=staff
        )
        self.browser = Client(SERVER_NAME="localhost", raise_request_exception=False)
        self.browser.force_login(self.user)
        for product in products:
            assert self.add(product)
        self.browser.get("/checkout/shipping-method/")

    def add(self, product):
        response = self.browser.post(f"/basket/add/{product.id}/", {"quantity": 1})
        assert response.status_code == 302
        return self.user.baskets.filter(lines__product=product).exists()

    def pay(self, card="valid", pause_before=None):
        """Start a worker whose result is the redirect's target, or else the page."""
        return Worker(self._place_order, card, pause_before=pause_before)

    def _place_order(self, card):
        response = self.browser.post("/checkout/preview/", {"action": "place_order", "card": card})
        return response.get("Location") or response.content.decode()


def new_product(track_stock=True):
    """Create a product with one unit in distinv, and none in Oscar's own counter."""
    sku = uuid4().hex
    product = create_product(upc=sku, partner_sku=sku, product_class=sku, price=5, num_in_stock=0)
    product.product_class.track_stock = track_stock
    product.product_class.requires_shipping = False
    product.product_class.save()
    if track_stock:
        inventory.put_item(sku)
        inventory.receive({sku: 1})
    return product


def state_of(product):
    level = inventory.level(product.upc)
    states = {(1, 1): "available", (1, 0): "reserved", (0, 0): "shipped"}
    return states[level.on_hand, level.available]


def reconcile():
    return Worker(run_reconciler).result()


def set_status(customer, status):
    number = customer.user.orders.get().number
    form = {"order_action": "change_order_status", "new_status": status}
    Customer(staff=True).browser.post(f"/dashboard/orders/{number}/", form)
    assert customer.user.orders.get().status == status


def query(sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall()


def wait_for_blocked_worker():
    eventually_blocking(lambda: query("SELECT 1 FROM pg_locks WHERE NOT granted"))


def race_for_the_last_unit(product):
    workers = [Customer(product).pay(pause_before="submit") for _ in range(3)]
    for worker in workers:
        worker.resume()
    pages = [worker.result() for worker in workers]
    assert pages.count(THANK_YOU) == 1
    assert sum("just sold out" in page for page in pages) == 2
    assert Order.objects.filter(lines__product=product).count() == 1
    assert state_of(product) == "reserved"
    assert not Customer().add(product)


def declined_card_then_retry_and_cancellation(product):
    customer = Customer(product)
    assert "The card was declined" in customer.pay("declined").result()
    assert state_of(product) == "available"
    assert customer.pay().result() == THANK_YOU
    assert state_of(product) == "reserved"
    set_status(customer, "Cancelled")
    reconcile()
    assert state_of(product) == "available"


def rollback(product):
    customer = Customer(product)
    with patch.object(views.PaymentDetailsView, "send_signal", lambda *_: query("SELECT 1 / 0")):
        assert "Server Error" in customer.pay().result()
    assert not customer.user.orders.exists()
    assert state_of(product) == "reserved"
    reconcile()
    assert state_of(product) == "available"


def killed_worker_then_retry_and_shipment(product):
    customer = Customer(product)
    customer.pay(pause_before="handle_order_placement").kill()
    assert not Customer().add(product)
    extra = new_product()
    assert customer.add(extra)
    assert customer.pay().result() == THANK_YOU
    assert not reconcile()
    set_status(customer, "Shipped")
    reconcile()
    assert state_of(product) == state_of(extra) == "shipped"


def killed_worker_then_reconciler(product):
    customer = Customer(product)
    customer.pay(pause_before="handle_successful_order").kill()
    assert state_of(product) == "reserved"
    reconcile()
    assert state_of(product) == "available"
    assert Customer(product).pay().result() == THANK_YOU
    assert customer.pay().result() == "/basket/"


def reconciler_during_payment(product):
    payment = Customer(product).pay(pause_before="handle_payment")
    assert state_of(product) == "reserved"
    reconciler = Worker(run_reconciler)
    wait_for_blocked_worker()
    payment.resume()
    assert payment.result() == THANK_YOU
    assert not reconciler.result()
    assert state_of(product) == "reserved"


def double_click(product):
    customer = Customer(product)
    first = customer.pay(pause_before="handle_payment")
    second = customer.pay("declined")
    wait_for_blocked_worker()
    first.resume()
    assert first.result() == THANK_YOU
    assert "already submitted" in second.result()
    assert state_of(product) == "reserved"


def unstocked_lines(product):
    download = new_product(track_stock=False)
    for customer in [Customer(download), Customer(download, product)]:
        assert customer.pay().result() == THANK_YOU
        set_status(customer, "Shipped")
    reconcile()
    assert state_of(product) == "shipped"


def failed_email_then_deleted_account(product):
    """Oscar reopens the basket and later deletes it, but the order remains placed."""
    customer = Customer(product)
    with patch.object(views.PaymentDetailsView, "send_order_placed_email", side_effect=OSError):
        assert "A problem occurred" in customer.pay().result()
    assert "already submitted" in customer.pay().result()
    customer.user.delete()
    assert not reconcile()
    assert state_of(product) == "reserved"


def abandoned_payment_page(product):
    customer = Customer(product)
    with patch.object(views, "charge", side_effect=RedirectRequired("/bank/")):
        assert customer.pay().result() == "/bank/"
    reconcile()
    assert state_of(product) == "reserved"
    customer.user.baskets.get().thaw()
    reconcile()
    assert state_of(product) == "available"


def orders_that_were_never_reserved(product):
    sent = new_product()
    sent_before_go_live = new_product()
    customers = [Customer(product), Customer(sent), Customer(sent_before_go_live)]
    with patch.object(Checkout, "reserve"):
        for customer in customers:
            assert customer.pay().result() == THANK_YOU
    set_status(customers[2], "Shipped")
    with patch.object(stock, "checkout", Checkout(inventory, "oscar", since=timezone.now())):
        set_status(customers[1], "Shipped")
        reconcile()
    assert state_of(product) == "reserved"
    assert state_of(sent) == "shipped"
    assert state_of(sent_before_go_live) == "available"


def main():
    stock.checkout = Checkout(inventory, "oscar", since=settings.CHECKOUT_SINCE)
    settings.DEBUG = False
    settings.ALLOWED_HOSTS = ["localhost"]
    settings.MIGRATION_MODULES = {app.label: None for app in apps.get_app_configs()}
    call_command("migrate", run_syncdb=True, verbosity=0)
    create_offer()  # With an offer, Oscar calls the strategy while it loads the basket.
    page = Client(SERVER_NAME="localhost").get(new_product().get_absolute_url())
    assert b"In stock (1 available)" in page.content
    for scenario in [
        race_for_the_last_unit,
        declined_card_then_retry_and_cancellation,
        rollback,
        killed_worker_then_retry_and_shipment,
        killed_worker_then_reconciler,
        reconciler_during_payment,
        double_click,
        unstocked_lines,
        failed_email_then_deleted_account,
        abandoned_payment_page,
        orders_that_were_never_reserved,
    ]:
        print(scenario.__name__, file=sys.stderr)
        scenario(new_product())


if __name__ == "__main__":
    with inventory:
        main()
