"""A Django application for `gunicorn -k gevent`. Each URL tests the blocking client."""

import os
import socket

import gevent
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connections
from django.http import JsonResponse
from django.urls import path

from distinv import OutcomeUnknown, Unavailable
from distinv.sync import InventoryClient, LiveStock

settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    DEBUG_PROPAGATE_EXCEPTIONS=True,
)

inventory = InventoryClient("shop", servers=[os.environ["SHOP_SERVER"]], timeout=30)
stock = LiveStock(inventory)
if "SHOP_USED_AT_IMPORT" in os.environ:
    inventory.level("MUG")


def query():
    # With --preload and late patching, Django's own `connection` is shared by all greenlets.
    with connections.create_connection("default").cursor() as cursor:
        return cursor.execute("select 1").fetchone()[0]


def sell(request):
    """Make the worker's first call from 20 greenlets at once, each of which then uses the ORM."""

    def one():
        return inventory.ship({"MUG": 1}).seq, query()

    sales = [each.get() for each in [gevent.spawn(one) for _ in range(20)]]
    stock.wait(max(sales)[0], timeout=30)
    return JsonResponse({"queries": sum(one for _, one in sales), "left": stock.available("MUG")})


def wait(request):
    """Check that a call to a silent server lets other greenlets run, and can be interrupted."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        with InventoryClient("silent", servers=[silent.getsockname()], timeout=3600) as client:
            waiting = gevent.spawn(client.ship, {"MUG": 1}, idempotency_key="order-1")
            gevent.sleep(0)
            silent.recv(1)
            found = {"query": query(), "waits": not waiting.ready()}
            waiting.kill()
            try:
                client.ship({"MUG": 1}, idempotency_key="order-1", timeout=0.01)
            except (OutcomeUnknown, Unavailable) as error:
                found["retry"] = error.code
    return JsonResponse(found)


urlpatterns = [path("sell", sell), path("wait", wait)]
application = get_wsgi_application()
