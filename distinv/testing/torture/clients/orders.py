"""The commands of a campaign that refer to earlier ones: orders, returns and stocktakes."""

from collections import deque
from collections.abc import Sequence
from random import Random

from attrs import define, field

from distinv.testing.torture.history import Arguments, Call

_DAYS = [f"2020-01-0{day}T00:00:00Z" for day in (1, 2, 3)]
"""Dates for both movements and counts, so that either can come first."""
_OPEN_MAX = 4
"""Number of open reservations or stocktakes that all callers compete for."""


@define
class Orders:
    """Draws commands for the reservations, sales and stocktakes that any caller has seen."""

    skus: Sequence[str]
    locations: Sequence[str]
    _reservations: dict[int, None] = field(factory=dict)
    _counts: dict[int, None] = field(factory=dict)
    _sales: deque[tuple[int, str]] = field(factory=lambda: deque(maxlen=3))
    """The seq and one SKU of the latest sales."""

    def draw(self, random: Random) -> tuple[str, Arguments]:
        """Return a command. Most use `execute`, whose result has the seq and the levels."""
        name, arguments = random.choice((self._order, self._order, self._count))(random)
        if name == "open_count":
            return name, arguments
        if name in ("fulfill", "reverse") and random.random() < 0.3:
            arguments["happened"] = True
        return "execute", {"operations": [{"operation": name, "arguments": arguments}]}

    def learn(self, call: Call) -> None:
        """Update the open ids and the recent sales from the response to a command."""
        if "count" in call.answer:
            self._counts[call.answer["count"]] = None
        if call.operation != "execute" or call.seq is None:
            return
        if any(state == "held" for _, state, *_ in call.answer.get("reservations", ())):
            return  # The checker can follow a cart only if it is left to expire.
        part = call.arguments["operations"][-1]
        name, arguments, code = part["operation"], part["arguments"], call.answer.get("code")
        if name in ("ship", "fulfill") and call.answer.get("levels"):
            self._sales.append((call.seq, call.answer["levels"][-1][0]))
        if code == "already_exists" or (name in ("apply_count", "discard_count") and not code):
            self._counts.pop(arguments.get("count", 0), None)
        if code == "reservation_closed":
            self._reservations.pop(arguments["reservation"], None)
        for number, state, *_ in call.answer.get("reservations", ()):
            self._reservations[number] = None
            if state in ("fulfilled", "released"):
                del self._reservations[number]

    def _order(self, random: Random) -> tuple[str, Arguments]:
        lines = self._lines(random)
        if self._sales and random.random() < 0.2:
            seq, sku = random.choice(self._sales)
            forms: list[Arguments] = [{}, {"location": self.locations[-1]}, {"restock": False}]
            return "reverse", {
                "seq": seq,
                "lines": random.choice([None, {sku: 1}, {sku: 1}]),
            } | random.choice(forms)
        if len(self._reservations) <= random.randrange(_OPEN_MAX):
            name = random.choice(("reserve", "reserve", "ship", "backorder"))
            if name == "backorder":
                return name, {"lines": lines, "at_most": 10}
            order: Arguments = {"lines": lines, "locations": random.sample(self.locations, 2)}
            order |= {"keep": random.randrange(2), "split": random.random() < 0.8}
            return name, order | ({"commit": True} if name == "reserve" else {})
        arguments: Arguments = {"reservation": random.choice([*self._reservations])}
        name = random.choice(("amend", "amend", "fulfill", "fulfill", "release", "commit"))
        if name in ("fulfill", "release") and random.random() < 0.6:
            return name, arguments | {"lines": {random.choice(self.skus): 1}}
        return name, arguments | ({"lines": lines} if name == "amend" else {})

    def _count(self, random: Random) -> tuple[str, Arguments]:
        dated = {"occurred_at": random.choice([None, *_DAYS])}
        sku, chance = random.choice(self.skus), random.random()
        if chance < 0.1:
            return "ship", {"lines": {sku: random.randint(1, 20)}, "happened": True} | dated
        if chance < 0.3:
            delta = {sku: random.choice((-2, -1, 1, 2))}
            return "adjust", {"lines": delta, "late": random.choice(("auto", "apply"))} | dated
        if chance < 0.4:
            found = {"sku": sku, "quantity": random.randint(5, 30)}
            return "set_on_hand", found | {"force": True, "reason": "count"} | dated
        if len(self._counts) <= random.randrange(_OPEN_MAX // 2):
            return "open_count", {}
        arguments: Arguments = {"count": random.choice([*self._counts])}
        if chance < 0.75:
            found = {"lines": {sku: random.randint(5, 30)}, "add": random.random() < 0.3}
            return "record_count", arguments | found | dated
        if chance < 0.8:
            return "remove_from_count", arguments | {"skus": [sku]}
        return "apply_count" if chance < 0.96 else "discard_count", arguments

    def _lines(self, random: Random) -> dict[str, int]:
        return {sku: random.randint(1, 6) for sku in random.sample(self.skus, random.randint(1, 2))}
