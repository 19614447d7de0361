"""Customers who shop over HTTP, and choose the faults that their requests meet."""

import json
import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException

UNITS_PER_CUSTOMER = {"VASE": 0.08, "LAMP": 0.22, "MUG": 0.34, "PLATE": 0.45}
"""The opening stock. Customers want 0.42 units of each item, so the items sell out in turn."""
PAY_FAULTS = [
    "kill -9 after charge",
    "rollback after reserve",
    "late charge",
    "kill -9 after reserve",
    "rollback after charge",
    "late reserve",
    "pause after reserve",
    "kill -9 after the view",
    "rollback after the view",
]
FINISH_FAULTS = [
    "rollback after the view",
    "kill -9 after the commit",
    "kill -9 after refund",
]


class Customer:
    """A customer who tries to pay up to three times. The order may then be shipped or cancelled."""

    def __init__(self, number, port, seed):
        self.number = str(number)
        self.events = Counter()
        self.confirmed = []
        """The order as each successful response described it."""
        self.complaints = []
        """Wrong refusals, which leave no trace in the money or the stock."""
        self.own_item = f"PORTRAIT-{number}" if number % 4 == 0 else None
        """A single unit that nobody else wants, so only this customer's orphan can block it."""
        self._port = port
        self._random = random.Random(f"{seed}/{number}")

    def shop(self):
        basket = self._choose_basket()
        self._pay(basket)
        for _ in range(2):
            if self.confirmed or self._chance(0.25):  # Some leave their orphans to the reconciler.
                break
            if self._chance(0.5):
                previous = basket
                basket = self._choose_basket()
                self.events["changed basket"] += basket != previous
            self._pay(basket)
        if self._chance(0.15):
            self._finish("cancel")
        elif self.confirmed and self._chance(0.5):
            self._finish("ship")
            if self._chance(0.5):
                self.events["cancellation after shipping"] += 1
                self._finish("cancel")

    def _finish(self, action):
        outcome = self._post(action, {}, self._choose_fault(FINISH_FAULTS))
        self.events[outcome] += 1

    def _pay(self, basket):
        (card,) = self._random.choices(["ok", "declined", "timeout"], [70, 22, 8])
        form = {"basket": basket, "card": card}
        faults = [self._choose_fault(PAY_FAULTS)]
        if self._chance(0.2):
            self.events["double click"] += 1
            faults.append("")
        with ThreadPoolExecutor() as clicks:
            outcomes = list(clicks.map(lambda fault: self._post("pay", form, fault), faults))
        self.events.update(outcomes)
        if card == "ok" and "response 402 unpaid" in outcomes:
            self.complaints.append("a good card was refused")
        if self.own_item and "response 409 insufficient_stock" in outcomes:
            self.complaints.append("its own earlier attempt blocked a retry")

    def _post(self, action, form, fault):
        """Send a request, and describe its outcome."""
        url = f"/orders/{self.number}/{action}"
        with closing(HTTPConnection("127.0.0.1", self._port, timeout=600)) as connection:
            try:
                connection.request("POST", url, json.dumps(form), {"Fault": fault})
                response = connection.getresponse()
                body = response.read()
            except ConnectionError, HTTPException:
                return "response lost"
        if not body:  # The worker was killed after it had sent the headers.
            return "response lost"
        if response.status == 500:
            return "response 500" if fault.startswith("rollback") else "unexpected error"
        answer = json.loads(body)
        if response.status == 200:
            self.confirmed.append(answer)
        outcome = answer.get("code") or answer.get("state") or "payment timeout"
        return f"response {response.status} {outcome}"

    def _chance(self, probability):
        return self._random.random() < probability

    def _choose_basket(self):
        if self.own_item:
            return {self.own_item: 1}
        if self._chance(0.05):
            return {"EBOOK": 1}
        skus = self._random.sample(list(UNITS_PER_CUSTOMER), self._random.randint(1, 2))
        return {sku: self._random.randint(1, 2) for sku in skus}

    def _choose_fault(self, faults):
        return self._random.choice(faults) if self._chance(0.3) else ""
