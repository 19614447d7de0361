"""Returns and changes of kits in random histories, compared with the reference model."""

from random import Random

import pytest
from support.inventory.till_log import TillLog
from support.sweeps import sweep

from distinv import DistinvError, calls
from distinv.config import Limits
from distinv.inventory.protocol.history import ORDER_KEY
from distinv.testing.reference.archiving import ARCHIVE
from distinv.testing.reference.catalog import draw_components
from distinv.testing.reference.model import OPENING, ReferenceModel, build, plain
from distinv.testing.reference.operations import Draw
from distinv.testing.reference.returns import draw_shipments
from distinv.wire.versions import NEWEST_PROTOCOL, Since

pytestmark = pytest.mark.slow

MOVEMENTS = ["receive", "set_on_hand", "reserve", "fulfill", "fulfill", *["reverse"] * 4]


def draw_change_of_kit(draw, state):
    """Draw components for "C", which first gets rid of any stock that it has as a plain item."""
    levels = [key for key in state.levels if key[0] == "C" and state.net(key)]
    emptying = [("adjust", {"lines": {"C": -state.net(key)}, "location": key[1]}) for key in levels]
    kit = {"sku": "C", "components": draw.one({}, draw_components(draw, "C"))}
    change = ("put_item", kit | {"reason": draw.one(None, "Correction")})
    deletion = ("delete_item", {"sku": "C"})
    return [*emptying, *draw.one([change], [change], [change], [deletion], [deletion, change])]


def draw_command(draw, state):
    names = [*MOVEMENTS, *["take_back"] * 8 * (state.protocol == NEWEST_PROTOCOL)]
    chance = draw.random.random()
    if chance < 0.25:
        return draw_shipments(draw)
    if chance < 0.35:
        return draw_change_of_kit(draw, state)
    if chance < 0.36:
        return [("archive", ARCHIVE.draw(draw, state))]
    chosen = [draw.one(*names) for _ in range(draw.one(1, 1, 2))]
    return [(name, draw.arguments(name, state)) for name in chosen]


def receipt_of(log, operations, key):
    try:
        return plain(log.run(calls.execute([build(operations)], idempotency_key=key)))
    except DistinvError as error:
        return plain(error)


@pytest.mark.parametrize("seed", sweep(range(60), default=4))
def test_store_and_model_agree_on_returns_before_and_after_an_upgrade(seed):
    draw = Draw(Random(seed), skus=("A", "B", "C", "C"), ttls=(600,))
    model = ReferenceModel(Limits(keys_kept_us=0))
    model.state.protocol = Since.KITS
    with TillLog(protocol=Since.KITS, keys_kept_us=0) as log:
        for step in range(150):
            if step == 40:
                log.configure(keys_kept_us=0)
                model.state.protocol = NEWEST_PROTOCOL
            log.wait(1_000_000)
            model.pass_time(log.now_us)
            operations = draw_command(draw, model.state) if step else OPENING
            key = f"key-{step}" if step > 100 else None  # A key would prevent an archive.
            if key and step % 2:
                key = ORDER_KEY + key
            expected = model.execute(operations, key).receipt
            assert receipt_of(log, operations, key) == expected, operations
        assert log.machine.problems() == []


def test_store_and_model_refuse_a_return_once_its_reference_has_over_500_commands():
    sale = [("purchase", {"lines": {"A": 1}, "reference": "walk-in", "happened": True})]
    take_back = [("take_back", {"order": "walk-in", "lines": {"A": 1}})]
    model = ReferenceModel()
    with TillLog() as log:
        model.pass_time(log.now_us)
        for operations in OPENING, *[sale] * 500, take_back, take_back:
            receipt = receipt_of(log, operations, None)
            assert receipt == model.execute(operations).receipt
    assert receipt["code"] == "too_many_lines"
