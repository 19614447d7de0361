"""Calls that start a child process must work in every thread of a program that uses gevent."""

import subprocess
import sys
from pathlib import Path

import openpyxl
import pytest
from support.sweeps import sweep

_PROGRAM = """
from gevent import monkey
import sys
if sys.argv[1] == "late":
    import distinv.store.inventory_store, distinv.files.formats.workbook
monkey.patch_all(thread=sys.argv[2] != "thread")

import gevent, threading
from distinv import InventoryStore

def work():
    with InventoryStore("stock.db") as store:
        store.put_item("MUG")
        store.import_file("delivery.xlsx", kind="receive")
        store.backup("backup")
        print(store.available("MUG"))

gevent.subprocess.run(["true"])  # From now on, gevent's main loop reaps every child.
if sys.argv[2] == "pool":
    gevent.get_hub().threadpool.apply(work)
elif sys.argv[2] == "greenlet":
    gevent.spawn(work).get()
else:
    thread = threading.Thread(target=work)
    thread.start()
    thread.join()
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "case", sweep(["early pool", "late pool", "early thread", "early greenlet"], default=1)
)
def test_backup_and_workbook_import_work_under_gevent(case: str, tmp_path: Path) -> None:
    book = openpyxl.Workbook()
    book.active.append(["sku", "quantity"])
    book.active.append(["MUG", 7])
    book.save(tmp_path / "delivery.xlsx")
    command = [sys.executable, "-c", _PROGRAM, *case.split()]
    ran = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert (ran.stdout, ran.stderr) == ("7\n", "")
    assert not list(tmp_path.glob(".distinv-scratch-*"))
