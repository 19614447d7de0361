"""Run the Django shop under faults, and check that money, orders and stock agree.

    cd tools
    python -m django_shop_check --checkouts 1000 --database postgresql

The script starts three servers, the database, gunicorn and two reconcilers. All customers arrive at
once and compete for scarce stock, while workers and the leader are killed.
"""

import argparse
import json
import os
import resource
import signal
import socket
import sqlite3
import subprocess
import sys
from collections import Counter
from contextlib import AsyncExitStack, ExitStack, closing, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import anyio

from distinv.testing import ServerProcesses
from distinv.testing.log_services import log_service

from .audit import audit_money, audit_promises, audit_stock
from .customers import UNITS_PER_CUSTOMER, Customer

ROOT = Path(__file__).resolve().parents[2]
FAULTY_SHOP = "django_shop_check.faults"


class Shop:
    """The processes and the records of the shop."""

    def __init__(self, servers, postgresql_url):
        self._directory = servers.directory
        paths = [str(ROOT / "examples"), str(ROOT / "tools"), str(ROOT)]
        self._environment = os.environ | {
            "PYTHONPATH": os.pathsep.join(paths),
            "DJANGO_SETTINGS_MODULE": "django_shop.settings",
            "EXAMPLE_CLUSTER": servers.cluster,
            "SHOP_SERVERS": " ".join(server.place.bind for server in servers.servers),
            "SHOP_DATA": str(self._directory),
            "SHOP_POSTGRESQL": "",
        }
        if servers.key:
            self._environment["DISTINV_KEY"] = str(self._directory / "key")
        if postgresql_url:
            url = urlsplit(postgresql_url)
            self._environment |= {
                "SHOP_POSTGRESQL": url.path.removeprefix("/"),
                "PGHOST": url.hostname,
                "PGHOSTADDR": url.hostname,
                "PGPORT": str(url.port),
                "PGUSER": url.username,
            }
        (self._directory / "events").touch()

    async def manage(self, *arguments):
        command = [sys.executable, "-m", "django_shop", *arguments]
        return (await anyio.run_process(command, env=self._environment, stderr=None)).stdout

    @contextmanager
    def serving(self, workers):
        """Run gunicorn and two reconcilers, and yield the port."""
        config = self._directory / "gunicorn.conf.py"
        config.write_text("control_socket_disable = True\nbacklog = 4096\npreload_app = True\n")
        gunicorn = ["gunicorn", FAULTY_SHOP, f"--config={config}", f"--workers={workers}"]
        with ExitStack() as stack:
            with socket.create_server(("127.0.0.1", 0), backlog=4096) as listener:
                port = listener.getsockname()[1]
                gunicorn.append(f"--bind=fd://{listener.fileno()}")
                stack.enter_context(self._running(gunicorn, [listener.fileno()]))
            for _ in range(2):
                stack.enter_context(self._running([FAULTY_SHOP]))
            yield port

    @contextmanager
    def _running(self, arguments, descriptors=()):
        log = self._directory / "shop.log"
        with log.open("a") as output:
            process = subprocess.Popen(
                [sys.executable, "-m", *arguments],
                env=self._environment,
                stderr=output,
                pass_fds=descriptors,
                process_group=0,
            )
        try:
            yield
        finally:
            if process.poll() is not None:
                raise RuntimeError(f"{arguments[0]} has exited:\n{log.read_text()}")
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    async def orders(self):
        rows = json.loads(await self.manage("dumpdata", "django_shop"))
        return {row["pk"]: row["fields"] for row in rows}

    def payments(self):
        with closing(sqlite3.connect(self._directory / "payments.sqlite3")) as records:
            return records.execute("SELECT id, state, cents FROM payments").fetchall()

    def events(self):
        return Counter((self._directory / "events").read_text().splitlines())


async def stock_up(inventory, customers):
    """Receive the opening stock, and return it."""
    opening = {customer.own_item: 1 for customer in customers if customer.own_item}
    for sku, units in UNITS_PER_CUSTOMER.items():
        opening[sku] = 1 + int(units * len(customers))
    for sku, units in opening.items():
        await inventory.put_item(sku)
        await inventory.receive({sku: units})
    return opening


async def trade(servers, customers, leader_kills):
    """Let all customers shop at once, and return how often the leader was killed meanwhile."""
    threads = anyio.CapacityLimiter(len(customers))
    finished = []

    async def visit(customer):
        await anyio.to_thread.run_sync(customer.shop, limiter=threads)
        finished.append(customer)

    kills = 0
    async with anyio.create_task_group() as tasks:
        for customer in customers:
            tasks.start_soon(visit, customer)
        for turn in range(leader_kills):
            while len(finished) <= len(customers) * turn / leader_kills:
                await anyio.sleep(0.02)
            leader = await servers.leader()
            kills += len(finished) < len(customers)
            await leader.kill()
            await leader.start()
    return kills


async def run(options):
    async with AsyncExitStack() as stack:
        url = None
        if options.database == "postgresql":
            url = (await stack.enter_async_context(log_service("postgresql", nodes=1))).url
        servers = await stack.enter_async_context(ServerProcesses(3))
        shop = Shop(servers, url)
        await shop.manage("migrate", "--run-syncdb")
        with shop.serving(options.workers) as port:
            customers = [Customer(n, port, options.seed) for n in range(options.checkouts)]
            opening = await stock_up(servers.watcher, customers)
            kills = await trade(servers, customers, options.leader_kills)
        await shop.manage("reconcile")

        orders = await shop.orders()
        problems = [*audit_money(orders, shop.payments()), *audit_promises(orders, customers)]
        with servers.blocking_client() as inventory:
            audit = audit_stock(orders, opening, inventory)
            problems += await anyio.to_thread.run_sync(list, audit)
        events = sum((customer.events for customer in customers), shop.events())
        events["kill -9 of the leader"] = kills
        events.update(f"orders {order['state']}" for order in orders.values())
        events.update(f"payments {state}" for _, state, _ in shop.payments())
        if events["unexpected error"]:
            problems.append("a request failed with status 500 without an injected fault")
        return {"events": dict(sorted(events.items())), "problems": problems}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--checkouts", type=int, default=100, help="number of customers")
    parser.add_argument("--database", choices=["sqlite", "postgresql"], default="sqlite")
    parser.add_argument("--workers", type=int, default=16, help="number of gunicorn workers")
    parser.add_argument("--leader-kills", type=int, default=3)
    parser.add_argument("--seed", type=int, default=1, help="seed of the baskets and faults")
    parser.add_argument("--json", action="store_true", help="print the report as JSON")
    options = parser.parse_args()

    # Each customer has up to two connections.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2 * options.checkouts + 100), hard))
    report = anyio.run(run, options)
    if options.json:
        print(json.dumps(report))
    else:
        for event, count in report["events"].items():
            print(f"{count:6} {event}")
        print("\n".join(report["problems"]) or "Money, orders and stock agree.")
    return 1 if report["problems"] else 0


if __name__ == "__main__":
    sys.exit(main())
