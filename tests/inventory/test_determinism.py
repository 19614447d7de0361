"""The same log produces byte-identical results in every process."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = """
import hashlib, sys
sys.path.insert(0, {tests!r})
from support.inventory.inventory_kit import Log
from distinv.api import query_builders
from distinv.api import calls
from distinv.model import Line

log, digest = Log(), hashlib.sha256()
skus = [f"sku-{{number}}" for number in range(40)]
sessions = [log.open(nonce, f"till-{{nonce}}") for nonce in range(3)]
number = [0, 0, 0]

def send(till, call):
    number[till] += 1
    digest.update(log.send(sessions[till], number[till], call, number[till] - 3).result)

attributes = {{f"name-{{n}}": n for n in range(10)}}
send(0, calls.execute([calls.put_item(sku, attributes=attributes) for sku in skus]))
send(1, calls.put_location("back"))
send(2, calls.receive(dict.fromkeys(skus, 5), reference="PO"))
for step in range(30):
    some = skus[step % 7 :: 3]
    send(step % 3, calls.ship(dict.fromkeys(some, 1 + step % 3), idempotency_key=f"k{{step}}"))
    send(step % 3, calls.transfer(dict.fromkeys(some[:4], 1), "main", "back"))
    send(step % 3, calls.adjust([Line(sku, 1, "back") for sku in some]))
    if step % 10 == 9:
        log.machine.flush()
lists = query_builders.list_levels(), query_builders.list_items()
for query in (*lists, query_builders.ledger(sku="sku-7"), query_builders.digest()):
    digest.update(log.machine.query(query.encode()))
print(digest.hexdigest(), log.machine.state_digest(), log.machine.seq)
"""


@pytest.mark.slow
def test_results_do_not_depend_on_the_hash_seed() -> None:
    here = Path(__file__).parent
    root = str(here.parent.parent)
    results = []
    for seed in ("0", "1", "4747"):
        result = subprocess.run(
            [sys.executable, "-c", SCRIPT.format(tests=str(here.parent))],
            env={**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": root},
            capture_output=True,
            text=True,
            check=True,
        )
        results.append(result.stdout)
    assert results[0].split()[2] == "93"
    assert results[0] == results[1] == results[2]
