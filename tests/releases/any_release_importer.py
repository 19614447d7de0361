"""Run `distinv import` with whichever release is on the path, once for each line of input.

A store file stands in for the cluster, so that each job has its own inventory at little cost.
"""

import io
import json
import os
import sys
from contextlib import redirect_stderr, redirect_stdout
from functools import cache
from importlib import import_module

import distinv.cli.main as cli
from distinv import InventoryStore

try:
    importer = import_module("distinv.cli.files.import_run")
except ModuleNotFoundError:  # Release 0.3 has a single module.
    importer = import_module("distinv.cli.files")
cli.make_parser = cache(cli.make_parser)


def open_shop(store, opening):
    for location, levels in opening.items():
        store.put_location(location)
        for sku in levels:
            store.put_item(sku)
        store.receive(levels, location=location)


def run_import(store, arguments):
    """Return the exit status. A file without a kind holds the counts of a new stocktake."""
    if "--kind" in arguments:
        return cli.main(["import", *arguments])
    count = store.open_count()
    status = cli.main(["count", "import", str(count.id), *arguments])
    store.apply_count(count.id)
    return status


def run_night(folder, arguments, opening):
    os.chdir(folder)
    os.environ["XDG_CONFIG_HOME"] = folder
    is_first = not os.path.exists("shop.db")
    output = io.StringIO()
    with InventoryStore("shop.db") as store, redirect_stdout(output), redirect_stderr(output):
        if is_first:
            open_shop(store, opening)
        importer.with_client = lambda options, work: work(store)
        try:
            status = run_import(store, [*arguments, "--cluster", "shop"])
        except SystemExit as usage:  # The release lacks an option.
            status = usage.code
        stock = {}
        for location, levels in opening.items():
            stock[location] = {sku: store.level(sku, location=location).on_hand for sku in levels}
    return {"status": status, "stock": stock, "output": output.getvalue()}


for request in sys.stdin:
    print(json.dumps(run_night(**json.loads(request))), flush=True)
