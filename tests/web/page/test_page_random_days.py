"""Random days in Chromium end with the stock of a physical shelf, or with a visible refusal.

Two phones book and count, and a till sells. Meanwhile connections and the cluster fail, responses
are lost, views are reloaded, and phones sleep or have their clocks set. The model knows nothing of
queues or counts: it only moves goods as the pressed button says.

Set DISTINV_PAGE_DAYS to run more days. With `-s`, the output ends with a summary.
"""

import os
import re
from collections import Counter
from random import Random

import pytest
from support.web.browser_shop import IN_BROWSER, chromium, open_shop

pytestmark = IN_BROWSER

DAYS = int(os.environ.get("DISTINV_PAGE_DAYS", "3"))
EVENTS_PER_DAY = 12
SKUS = ("MUG", "CUP")
OTHER_LOCATION = {"main": "back", "back": "main"}
JUSTIFIED_REFUSALS = "is superseded", "clock was changed", "Count them again"


class Day:
    def __init__(self, shop, seed):
        self.shop = shop
        self.random = Random(seed)
        self.diary = []
        self.shelf = Counter()
        self.is_cluster_up = True
        shop.client.put_location("back")
        for location in OTHER_LOCATION:
            quantities = {sku: self.random.randint(6, 9) for sku in SKUS}
            shop.stock_up(quantities, location=location)
            self.shelf.update({(sku, location): units for sku, units in quantities.items()})
        self.stocktake = shop.client.open_count()
        self.counted = Counter()
        self.found_units = {sku: [] for sku in SKUS}
        """The result of each count, in the stocktake or in the office."""
        self.phones = [shop.phone("/ui/scan"), shop.phone(f"/ui/stocktake?id={self.stocktake.id}")]

    def run(self):
        self.phones[self.random.randrange(2)].is_connected = False
        weights = {
            self.book: 6,
            self.count: 4,
            self.sell_at_the_till: 3,
            self.count_in_the_office: 0.5,
            self.toggle_connection: 4,
            self.toggle_cluster: 0.7,
            self.lose_a_response: 1.5,
            self.reload: 2,
            self.set_clock: 0.7,
        }
        for event in self.random.choices(list(weights), list(weights.values()), k=EVENTS_PER_DAY):
            asleep = [phone for phone in self.phones if self.random.random() < 0.1]
            self.shop.skip(self.random.choice([10, 20, 60, 400]), asleep=asleep)
            number = self.random.randrange(len(self.phones))
            details = event(self.phones[number])
            self.diary.append(f"phone {number}: {event.__name__} {details}")
            self.settle()
        self.close()

    def settle(self):
        for phone in self.phones:
            if phone.is_connected and self.is_cluster_up:
                phone.settle()

    def go(self, phone, path):
        """Open a screen, and return whether that was possible."""
        if not phone.is_at(path) and self.is_cluster_up:
            phone.open(f"{path}?id={self.stocktake.id}")
        return phone.is_at(path)

    # --- events, which return their details for the diary -----------------------------------------

    def book(self, phone):
        location = self.random.choice(["main", "main", "back"])
        goods = self.random.choices(SKUS, k=self.random.randint(1, 3))
        kind = self.random.choice(["Sale", "Sale", "Delivery", "Move"])
        if any(self.shelf[sku, location] < goods.count(sku) for sku in goods):
            return "too few goods"
        if not self.go(phone, "/ui/scan"):
            return "no screen"
        phone.press(kind)
        phone.enter("location", location)
        phone.scan(*goods)
        if self.random.random() < 0.15:
            self.reload(phone)
        (button,) = phone.read("#finish-draft button")
        (location,) = phone.read("[name=location] :checked")
        phone.press(button)
        self.settle()
        if phone.read("#problem"):  # A delivery of the goods is still waiting.
            phone.press("Yes, book anyway")
        for sku in goods:
            self.shelf[sku, location] += 1 if button == "Book the delivery" else -1
            if button == "Book the move":
                self.shelf[sku, OTHER_LOCATION[location]] += 1
        return button, location, goods

    def count(self, phone):
        if not self.go(phone, "/ui/stocktake"):
            return "no screen"
        sku = self.random.choice(SKUS)
        units = self.after_theft(sku)
        is_total = sku in self.counted or not units or self.random.random() < 0.3
        self.counted[sku] += 1
        if is_total:
            phone.count_total(sku, units)
        else:
            phone.scan(*[sku] * units)
        return sku, units, "as a total" if is_total else "one by one"

    def after_theft(self, sku):
        """Return the units to count. One may be missing, so that a lost count shows."""
        if self.shelf[sku, "main"] and self.random.random() < 0.5:
            self.shelf[sku, "main"] -= 1
        self.found_units[sku].append(self.shelf[sku, "main"])
        return self.shelf[sku, "main"]

    def count_in_the_office(self, _phone):
        if not self.is_cluster_up:
            return "no cluster"
        sku = self.random.choice(SKUS)
        units = self.after_theft(sku)
        self.shop.client.set_on_hand(sku, units, reason="count", force=True)
        return sku, units

    def sell_at_the_till(self, _phone):
        sku = self.random.choice(SKUS)
        if not self.is_cluster_up:
            return "no cluster"
        if not self.shelf[sku, "main"] or not self.shop.client.level(sku).on_hand:
            return "sold out"
        self.shop.client.purchase({sku: 1})
        self.shelf[sku, "main"] -= 1
        return sku

    def toggle_connection(self, phone):
        phone.is_connected = not phone.is_connected
        return phone.is_connected

    def toggle_cluster(self, _phone):
        cluster = self.shop.cluster
        if self.is_cluster_up:
            cluster.cut(*cluster.servers)
        else:
            cluster.heal()
        self.is_cluster_up = not self.is_cluster_up
        return self.is_cluster_up

    def lose_a_response(self, phone):
        phone.responses_to_lose += 1

    def reload(self, phone):
        if self.is_cluster_up or phone.is_at("/ui/scan"):  # A stocktake's view needs the cluster.
            phone.page.reload()

    def set_clock(self, phone):
        phone.move_clocks(calendar_s=self.random.choice([-86_400, -90, 3_600]))

    # --- the evening ------------------------------------------------------------------------------

    def close(self):
        """End all outages, confirm the short moves, and apply the stocktake."""
        self.shop.skip(10)
        self.shop.cluster.heal()
        self.is_cluster_up = True
        for phone in self.phones:
            phone.is_connected = True
        self.settle()
        for phone in self.phones:
            for _offer in phone.read("#bookings [data-do=report]"):
                phone.press("Yes, book anyway")
                phone.settle()
        self.follow_advice()
        self.shop.client.apply_count(self.stocktake)

    def follow_advice(self):
        """Count again where the page suggests it. This shop keeps each item on a single shelf."""
        superseded = [
            text for phone in self.phones for text in phone.refusals() if "is superseded" in text
        ]
        address = f"/ui/stocktake?id={self.stocktake.id}"
        phone = self.shop.phone(f"{address}&show=review")
        advice = " ".join([*superseded, *phone.read("#sums p b")])
        for sku in SKUS:
            if sku in advice:
                phone.open(address)
                phone.page.get_by_role("button", name=f"Count again: {sku}").click()
                phone.page.wait_for_url(lambda url: "again=" in url or "last=" in url)
                if "again=" in phone.page.url:
                    phone.page.get_by_role("button", name="Count the shelf now").click()
                    phone.page.wait_for_url("**last=*")
                phone.count_total(sku, self.shelf[sku, "main"])
                phone.settle()

    def errors(self):
        """Return the shelf minus the booked stock, for each level at which they differ."""
        errors = {}
        for (sku, location), units in self.shelf.items():
            level = self.shop.client.level(sku, location)
            if error := units - (level.on_hand - level.shortfall):
                errors[sku, location] = error
        return errors


def units_in(refusal, sku, location):
    """Return the change to a level in a row such as "Move · main → back · 2 × MUG"."""
    booking = re.search(r"(Sale|Delivery|Move) · (\w+)(?: → (\w+))? · (.*)", refusal)
    if booking is None:
        return 0
    kind, source, destination, goods = booking.groups()
    units = sum(int(quantity) for quantity in re.findall(rf"(\d+) × {sku}", goods))
    if location == source:
        return units if kind == "Delivery" else -units
    return units if location == destination else 0


def is_excused(sku, location, refusals, *, was_counted):
    """Return whether the refusals of this very item account for an error in its stock."""
    for text in refusals:
        if "is superseded" in text:
            continue  # The recount must have given the right figure.
        units = units_in(text, sku, location)
        if was_counted and location == "main":  # The other messages are about a count.
            is_its_count = re.search(rf"Stocktake \d+ · \d+ × {sku}", text)
            if units or is_its_count:
                return True
    return False


def test_refusal_excuses_only_its_own_item():
    sale = "Sale · main · 2 × MUG, 1 × CUP\n"
    assert not is_excused("CUP", "main", [sale + "Count them again."], was_counted=False)
    scan = ["Stocktake 1 · 1 × MUG\nThe clock was changed."]
    assert is_excused("MUG", "main", scan, was_counted=True)
    assert not is_excused("CUP", "main", scan, was_counted=True)


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture(scope="module")
def summary():
    days = Counter()
    yield days
    for ending, number in sorted(days.items()):
        print(f"\n{number:4} {ending}", end="")


@pytest.mark.parametrize("seed", range(DAYS))
def test_random_day_ends_at_the_shelf_or_with_a_refusal(browser, summary, seed):
    with open_shop(browser) as shop:
        day = Day(shop, seed)
        day.run()
        refusals = [text for phone in day.phones for text in phone.refusals()]
        errors = day.errors()
    story = "\n".join([*day.diary, *refusals])
    for text in refusals:
        assert any(reason in text for reason in JUSTIFIED_REFUSALS), story
    for (sku, location), error in errors.items():
        was_counted = bool(day.found_units[sku])
        assert is_excused(sku, location, refusals, was_counted=was_counted), (
            f"{sku} in {location} is silently wrong by {error}:\n{story}"
        )
    reasons = [reason for reason in JUSTIFIED_REFUSALS if reason in " ".join(refusals)]
    figure = "differ from the shelf" if errors else "match the shelf"
    summary[f"days {figure}; refusals: {', '.join(reasons) or 'none'}"] += 1
