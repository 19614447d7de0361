"""Converting a retailer's invoices to stock movements, with sample data and real data."""

import csv
import gzip
import sys
from collections import Counter, defaultdict
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from distinv.api import calls
from distinv.errors import InsufficientStock
from distinv.store.inventory_store import InventoryStore

ROOT = Path(__file__).parent.parent.parent
sys.path.insert(0, str(ROOT / "examples" / "scenarios"))

import retail_data  # noqa: E402
from retail_data import InvoiceLine, Movement  # noqa: E402

REAL = ROOT.parent / "shared" / "data" / "online_retail_2010-12.csv.gz"


def line(
    code: str, quantity: int, *, invoice: str = "1", free: bool = False, customer: str = "7"
) -> InvoiceLine:
    return InvoiceLine(invoice, code, "", quantity, free, customer)


def replay(todo: list[Movement], opening: dict[str, int]) -> tuple[InventoryStore, Counter[str]]:
    """Apply all movements in order, and return the store and the outcome counts by kind."""
    store = InventoryStore()
    skus = sorted({sku for item in todo for sku in item.lines})
    store.execute([calls.put_item(sku) for sku in skus])
    store.receive(opening, reference="opening")
    counts: Counter[str] = Counter()
    for item in todo:
        try:
            getattr(store, item.kind)(item.lines, **item.options)
            counts[item.kind] += 1
        except InsufficientStock:
            counts[f"{item.kind} rejected"] += 1
    return store, counts


def test_invoices_map_to_sales_returns_and_write_offs() -> None:
    found = retail_data.movements(
        [
            line("85123A", 6, invoice="536365"),
            line("71053", 6, invoice="536365"),
            line("85123A", 2, invoice="536365"),
            line("POST", 1, invoice="536365"),
            line("22633", -3, invoice="C536366"),
            line("22633", -5, invoice="536367", free=True, customer=""),
            line("B", 1, invoice="A563185"),
            line("DOT", 1, invoice="536368"),
            line("GIFT_0001_20", 1, invoice="536369"),
        ]
    )
    assert found == [
        Movement("purchase", "536365", {"85123A": 8, "71053": 6}, {"reference": "536365"}),
        Movement(
            "receive", "C536366", {"22633": 3}, {"reference": "C536366", "reason": "returned"}
        ),
        Movement("adjust", "536367", {"22633": -5}, {"reference": "536367"}),
    ]
    assert retail_data.opening_stock(found) == {"85123A": 8, "71053": 6, "22633": 5}


def test_invoice_with_a_price_or_a_customer_is_a_sale() -> None:
    given = [line("A", 1, free=True, customer=""), line("POST", 1, customer="")]
    (found,) = retail_data.movements(given)
    assert found.kind == "purchase"
    (found,) = retail_data.movements(given[:1])
    assert found.kind == "adjust"


@pytest.mark.slow
def test_generated_sample_depends_only_on_the_seed(tmp_path: Path) -> None:
    for name, seed in (("one.csv", 1), ("two.csv", 1), ("three.csv", 2)):
        retail_data.generate(tmp_path / name, seed=seed)
    assert (tmp_path / "one.csv").read_bytes() == (tmp_path / "two.csv").read_bytes()
    assert (tmp_path / "one.csv").read_bytes() != (tmp_path / "three.csv").read_bytes()
    (tmp_path / "one.csv.gz").write_bytes(gzip.compress((tmp_path / "one.csv").read_bytes()))
    plain = list(retail_data.read_lines(tmp_path / "one.csv"))
    assert list(retail_data.read_lines(tmp_path / "one.csv.gz")) == plain


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1])
def test_opening_stock_is_sufficient_for_any_order_of_movements(tmp_path: Path, seed: int) -> None:
    retail_data.generate(tmp_path / "sample.csv", seed=seed)
    lines = list(retail_data.read_lines(tmp_path / "sample.csv"))
    todo = retail_data.movements(lines)
    assert {item.kind for item in todo} == {"purchase", "receive", "adjust"}
    assert set(retail_data.names(lines)) >= {sku for item in todo for sku in item.lines}
    opening = retail_data.opening_stock(todo)
    forward, counts = replay(todo, opening)
    backward, _ = replay(todo[::-1], opening)
    assert counts.total() == len(todo)
    assert not any("rejected" in kind for kind in counts)
    assert forward.digest() == backward.digest()
    assert forward.machine.problems() == backward.machine.problems() == []
    short, counts = replay(todo, dict.fromkeys(opening, 20))
    assert counts["purchase rejected"] > 0
    assert short.machine.problems() == []


@pytest.fixture(scope="module")
def real() -> list[Movement]:
    if not REAL.exists():
        pytest.skip("the real data set is not available")
    return retail_data.movements(retail_data.read_lines(REAL))


@pytest.mark.slow
def test_month_of_real_sales_succeeds_with_enough_opening_stock(real: list[Movement]) -> None:
    store, counts = replay(real, retail_data.opening_stock(real))
    assert counts == {"purchase": 1_552, "receive": 301, "adjust": 140}
    assert sum(level.on_hand for level in store.iter_levels()) == 18_814
    assert store.digest().value == "47f36d8c81334a12"
    assert store.machine.problems() == []


@pytest.mark.slow
def test_month_of_real_sales_is_partly_rejected_with_low_opening_stock(
    real: list[Movement],
) -> None:
    store, counts = replay(real, dict.fromkeys(retail_data.opening_stock(real), 100))
    assert counts == {
        "purchase": 541,
        "purchase rejected": 1_011,
        "receive": 301,
        "adjust": 125,
        "adjust rejected": 15,
    }
    assert store.digest().value == "55b75ebe3f1213a7"


def sales_by_day(path: Path) -> dict[str, list[tuple[str, str, int, str]]]:
    """Return the rows of each day's export of orders."""
    with (gzip.open if path.suffix == ".gz" else open)(path, "rt", encoding="utf-8") as file:
        times = {row["InvoiceNo"]: row["InvoiceDate"] for row in csv.DictReader(file)}
    days = defaultdict(list)
    for movement in retail_data.movements(retail_data.read_lines(path)):
        if movement.kind == "purchase":
            invoice = movement.options["reference"]
            at = datetime.fromisoformat(times[invoice]).replace(tzinfo=UTC)
            rows = [(invoice, *sold, at.isoformat()) for sold in movement.lines.items()]
            days[str(at.date())] += rows
    return dict(sorted(days.items()))


@pytest.mark.slow
@pytest.mark.parametrize("is_real", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_report_by_event_has_each_days_sales_of_nightly_imports(tmp_path, is_real) -> None:
    if is_real and not REAL.exists():
        pytest.skip("the real data set is not available")
    path = tmp_path / "orders.csv"
    retail_data.generate(path, invoice_count=30)
    days = sales_by_day(REAL if is_real else path)
    skus = sorted({sku for rows in days.values() for _, sku, _, _ in rows})
    now = datetime(2010, 11, 30, tzinfo=UTC)
    with InventoryStore(clock=lambda: int(now.timestamp()) * 10**6) as store:
        store.execute([calls.put_item(sku) for sku in skus])
        store.receive(dict.fromkeys(skus, 100_000))
        for day, rows in days.items():
            now = datetime.fromisoformat(f"{day}T02:00Z") + timedelta(days=1)
            with path.open("w", newline="") as file:
                csv.writer(file).writerows([("reference", "sku", "quantity", "occurred_at"), *rows])
            assert not store.import_file(path, kind="orders").errors
        for day, rows in days.items():
            since = datetime.fromisoformat(f"{day}T00:00Z")
            until = since + timedelta(days=1, microseconds=-1)
            store.export(path, what="report", since=since, until=until, dated_by="event")
            report = csv.DictReader(path.read_text("utf-8").splitlines())
            expected = Counter()
            for _, sku, quantity, _ in rows:
                expected[sku] += quantity
            assert Counter({row["sku"]: int(row["sold"]) for row in report}) == expected
