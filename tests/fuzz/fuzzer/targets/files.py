"""Fuzz targets for file import. Any file must quickly produce a report or InvalidRequest."""

import json
import re
import resource
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

from distinv.api.json_values import plain
from distinv.errors import InvalidRequest
from distinv.store.inventory_store import InventoryStore
from fuzz.fuzzer.inputs import workbooks
from fuzz.fuzzer.inputs.mutation import BYTES_MAX, EDGES, Mutator
from fuzz.fuzzer.target import Fuzz, Target

CPU_SECONDS = 2
MEMORY_BYTES = 512 << 20
"""Memory limit per input. Workbooks are loaded in a subprocess, which has its own limits."""

_KINDS = ("set", "receive", "adjust", "orders", "items")
_OPTIONS: tuple[dict[str, Any], ...] = (
    *({},) * 12,
    *({"encoding": name} for name in ("ascii", "utf-8", "utf-16", "utf-32", "cp1252", "gb18030")),
    *({"separator": each} for each in '; "'),
    *({"format": name} for name in ("csv", "json")),
    *({"columns": each} for each in (["sku"], ["sku", "quantity"], {"main": "on_hand@shop"})),
    *({"decimal": ","}, {"in_units": True}, {"create": True}, {"sheet": "Stock"}),
)
"""Import options, selected by an input's second byte. The first byte selects the import kind."""

_TEXTS = (
    "sku,quantity,reference,unit,note\nMUG,12,PO-1,pcs,x\nFLOUR,1.5 kg,,kg,\nTotal,13.5,,,\n",
    'sep=;\nList\n\nArtikel-Nr.;Menge (Stk.);Lager;Preis\n="00417";1.250,0;shop;4,50\nKäse;(2);;\n',
    '"sku","location","on_hand"\n"MUG","main",12\n"FLOUR","shop",1250\n"two\nlines","main",1\n',
    "sku\tmain\tshop\nMUG\t1 250\tN/A\nFLOUR\t1.2E1\t3-\n",
    "sku,on_hand,lot\nMUG,1,a\nMUG,2,b\nFLOUR,0.5,a\nFLOUR,2,b\n",
    "order,sku,qty,status\n17,MUG,2,paid\n,FLOUR,1,\n18,MUG,1,cancelled\n",
    'sku,name,unit,scale,attributes,discontinued\nVASE,12" vase,kg,3,"{""a"": 1}",no\n',
    "Product,Location,Inventoried Quantity,Quantity\n[MUG] Blue mug,shop,1,2\n",
    "id,handle,sku,name,supply_price,inventory_shop\n1,mug,MUG,Mug,1.00,6.00000\n",
    "Type,SKU,Name,Stock,In stock?,Regular price\nsimple,MUG,Mug,'-2,1,4\nvariable,V,V,,1,\n",
    "4006381333931\n4006381333931\n",
    '{"sku": "MUG", "quantity": 1, "reference": "7", "unit": "each"}\n{"sku": 7, "on_hand": 2.5}\n',
    '{"data": [{"sku": "MUG", "quantity": "1", "attributes": {"a": 1}}, {"sku": "B", "x": [{}]}]}',
)
_TOKENS = (
    *" \t\r\n\0,;|\"'=.-+()[]{}:09aEé²٣\xa0\ufeff",
    *('""', '","', "},{", '{"a":', "\\ud800", "=4+1", "1e999", "E-999", "NaN", "null", "true"),
    *("sku", "main", "MUG", "MUG,1\n", '<text:s text:c="2000000000"/>', "&amp;"),
    *map(str, EDGES),
)
_REPEATS = (1, 1, 1, 1, 1, 2, 3, 30, 990, 5_000, 60_000)
_WORD = re.compile(rb"\d+|[A-Za-z]+")


class Files(Fuzz):
    """Imports each input as a dry run, and writes the rejected lines to a file."""

    def __init__(self, seed: int, *, as_workbooks: bool) -> None:
        self._texts = [text.encode() for text in _TEXTS]
        self._mutator = Mutator(Random(seed), self._texts)
        self._as_workbooks = as_workbooks

    def generate(self) -> bytes:
        mutator = self._mutator
        if self._as_workbooks:
            return bytes(2) + self._workbook()
        data = self._mutated(mutator.pick(self._texts))
        if mutator.below(8) == 0:
            encoding = mutator.pick(("cp1252", "utf-16", "utf-16-be", "utf-8-sig"))
            data = data.decode(errors="replace").encode(encoding, "replace")
        return bytes([mutator.below(len(_KINDS)), mutator.below(len(_OPTIONS))]) + data

    def _workbook(self) -> bytes:
        mutator = self._mutator
        stray = mutator.pick((2, 40, 65_535)), mutator.pick((2, 40, 255, 16_383))
        cells = {**workbooks.TABLE, stray: "x"} if mutator.below(4) == 0 else workbooks.TABLE
        parts = mutator.pick(list(workbooks.FORMATS.values()))(cells)
        if mutator.below(5) == 0:
            return mutator.mutate_bytes(workbooks.packed(parts))
        name = mutator.pick(list(parts)[-2:])  # The last two parts hold the cells and their text.
        return workbooks.packed(parts | {name: self._mutated(parts[name])})

    def _mutated(self, data: bytes) -> bytes:
        """Mutate random bytes, or insert tokens into the text or in place of its words."""
        mutator = self._mutator
        if mutator.below(4) == 0:
            return mutator.mutate_bytes(data)
        for _ in range(1 + mutator.below(3)):
            start, end = mutator.pick([word.span() for word in _WORD.finditer(data)] or [(0, 0)])
            start, end = mutator.pick(((start, end), (start, start), (end, end)))
            run = mutator.pick(_TOKENS).encode() * mutator.pick(_REPEATS)
            data = data[:start] + run[: max(0, BYTES_MAX - len(data))] + data[end:]
        return data

    def feed(self, data: bytes) -> str:
        kind, options = data[:2].ljust(2, b"\0")
        with TemporaryDirectory() as folder, InventoryStore() as store:
            store.put_location("shop")
            store.put_item("MUG")
            store.put_item("FLOUR", unit="kg", scale=3)
            path = Path(folder, "upload")
            path.write_bytes(data[2:])
            arguments = {"kind": _KINDS[kind % len(_KINDS)], **_OPTIONS[options % len(_OPTIONS)]}
            try:
                with limited():
                    report = store.import_file(
                        path, dry_run=True, refused_to=Path(folder, "refused"), **arguments
                    )
            except InvalidRequest as error:
                str(error).encode()  # The message must be printable.
                return "InvalidRequest"
        json.dumps(plain(report), ensure_ascii=False).encode()
        return "refused lines" if report.errors else "taken"


@contextmanager
def limited() -> Iterator[None]:
    """Interrupt a block that exceeds CPU_SECONDS or, on Linux, MEMORY_BYTES. Main thread only."""

    def interrupt(*_: object) -> None:
        raise AssertionError(f"more than {CPU_SECONDS} s of CPU time")

    soft, hard = resource.getrlimit(resource.RLIMIT_AS)
    handler = signal.signal(signal.SIGVTALRM, interrupt)
    try:
        with suppress(OSError, ValueError):
            used = int(Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize()
            resource.setrlimit(resource.RLIMIT_AS, (used + MEMORY_BYTES, hard))
        signal.setitimer(signal.ITIMER_VIRTUAL, CPU_SECONDS)
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, handler)
        resource.setrlimit(resource.RLIMIT_AS, (soft, hard))


TARGETS = (
    Target(
        "files",
        "CSV and JSON files, imported with various options",
        (),
        lambda seed: Files(seed, as_workbooks=False),
        per_seed=500,
        cost=5,
    ),
    Target(
        "workbooks",
        "xlsx, xlsb, xls and ods files to import",
        ("files.formats.workbook_loader.load_untrusted",),
        lambda seed: Files(seed, as_workbooks=True),
        per_seed=50,
        cost=50,
    ),
)
