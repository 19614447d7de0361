"""Results work in FastAPI, pydantic, pandas, polars and cattrs without conversion."""

import dataclasses
import json
import pickle
from datetime import UTC, date, datetime

import anyio
import attrs
import pytest
from fastapi import FastAPI
from httpx import ASGITransport, AsyncClient
from pydantic import TypeAdapter, ValidationError, create_model

import distinv
from distinv import Answer, InventoryStore, Item, Level, Line, OrderStatus, Page, model, to_json
from distinv.testing import MemoryCluster
from distinv.web.conditions import etag_of

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)


def public_values():
    exported = [getattr(distinv, name) for name in distinv.__all__]
    classes = {each for each in [*vars(model).values(), *exported] if isinstance(each, type)}
    values = [each for each in classes if attrs.has(each) and each.__module__ != "distinv.config"]
    return sorted(values, key=lambda kind: kind.__name__)


every_value = pytest.mark.parametrize("kind", public_values())


def stock_results(store):
    changes = store.watch(after=0)
    yield store.put_item("MUG", attributes={"size": 3, "color": "red"}, barcodes=["123"])
    yield store.put_location("shelf")
    yield store.receive({"MUG": 9})
    yield store.reserve({"MUG": 1})
    count = store.open_count()
    yield store.record_count(count.id, {"MUG": 8})
    store.set_reorder_point("MUG", 20)
    yield tuple(next(changes) for _ in range(7))
    yield store.list_low_stock().items
    yield store.digest()
    with pytest.raises(distinv.InsufficientStock) as caught:
        store.ship({"MUG": 99})
    yield caught.value.shortages
    store.receive({"MUG": 1}, location="shelf")
    yield store.list_levels(limit=1)
    store.expect({"MUG": 5}, reference="PO-7", supplier="Clay Works", due=date(2027, 2, 1))
    yield store.get_incoming("PO-7")
    yield store.list_reorders().items


def file_results(store, folder):
    path = folder / "delivery.csv"
    path.write_text("sku,quantity\nMUG,2\n")
    report = store.import_file(path, kind="receive", occurred_at="now", against="PO-7")
    yield report
    yield store.undo_import(report.import_id)
    path.write_text("order,sku,quantity,status\n1,MUG,1,odd\n2,VASE,1,shipped\n")
    yield store.import_file(path, kind="orders", occurred_at="now", dry_run=True)
    yield store.export(folder / "levels.csv")


async def cluster_results():
    async with MemoryCluster(1) as cluster, cluster.client() as inventory:
        return await inventory.cluster(), inventory.servers


CONSTRUCTED = (
    distinv.Progress("token", 3),
    distinv.Period(since=NOON),
    distinv.Remainder("MUG", "main", -1, "sold"),
    distinv.SkipRule(when={"type": ("fee",)}),
    distinv.FinishReport(1, 2),
    distinv.CopyStatus(1, "copy", True, 0, 0),
    distinv.UnbookedReceipt("1", "till/1", NOON, False, {"MUG": 1}, "servers", "offline"),
    OrderStatus("placed", [Line("MUG", 2)], shipped={"MUG": 1}, parcels=[(NOON, {"MUG": 1})]),
)


def values_in(result):
    if attrs.has(type(result)):
        yield result
        yield from values_in(attrs.astuple(result, recurse=False))
    elif isinstance(result, tuple):
        for part in result:
            yield from values_in(part)


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    with InventoryStore() as store:
        local = *stock_results(store), *file_results(store, tmp_path_factory.mktemp("values"))
    return list(values_in((local, anyio.run(cluster_results), CONSTRUCTED)))


@pytest.fixture
def instances(kind, results):
    found = [each for each in results if type(each) is kind]
    assert found, f"add a {kind.__name__} to the results"
    return found


@pytest.fixture
def store():
    with InventoryStore() as store:
        list(stock_results(store))
        yield store


def post(route, body=None, **options):
    """Serve one route, and return its response."""
    app = FastAPI()
    app.post("/", **options)(route)
    app.openapi()

    async def request():
        async with AsyncClient(transport=ASGITransport(app), base_url="http://localhost") as web:
            return await web.post("/", json=body)

    return anyio.run(request)


@every_value
def test_every_public_value_passes_through_fastapi_and_pydantic(kind, instances):
    annotation = list[Page[Level] if kind is Page else kind]
    adapter = TypeAdapter(annotation)
    for response_model in None, annotation:
        response = post(lambda: instances, response_model=response_model)
        assert response.json()[0].keys() == attrs.fields_dict(kind).keys()
        assert adapter.validate_json(response.content) == instances
        assert adapter.validate_python(response.json()) == instances


@every_value
def test_every_public_value_can_be_pickled(instances):
    assert pickle.loads(pickle.dumps(instances)) == instances


@pytest.mark.parametrize("response_model", [None, distinv.Receipt])
def test_route_takes_lines_and_returns_the_lazy_levels_of_a_receipt(store, response_model):
    def sell(lines: list[Line]):
        return store.ship(lines)

    response = post(sell, [{"sku": "MUG", "quantity": 2}], response_model=response_model)
    assert response.json()["levels"][0]["available"] == 6


@pytest.mark.parametrize("extra", ["allow", "ignore", "forbid"])
def test_pydantic_model_takes_a_level_and_derives_available(extra):
    product = create_model("Product", level=(Level, ...), __config__={"extra": extra})
    level = Level("MUG", "main", 5, 2)
    assert product(level=level).model_dump()["level"]["available"] == 3
    assert product(level=to_json(level) | {"available": 99, "other": 1}).level == level


def test_pydantic_rejects_a_misspelled_field_of_a_line():
    with pytest.raises(ValidationError, match="locaton"):
        TypeAdapter(Line).validate_python({"sku": "MUG", "quantity": 1, "locaton": "shelf"})


def test_pydantic_computes_a_missing_default_and_keeps_a_given_value():
    answer = {"label": "comma", "options": {"decimal": ","}}
    assert TypeAdapter(Answer).validate_python(answer).usage == "decimal=','"
    assert TypeAdapter(Answer).validate_python(answer | {"usage": "-d"}).usage == "-d"


def test_pydantic_runs_the_checks_of_an_order_status():
    with pytest.raises(ValidationError, match="must have its lines"):
        TypeAdapter(OrderStatus).validate_python({"state": "placed"})


@pytest.mark.parametrize(
    "decorate", [attrs.frozen, attrs.frozen(slots=False), dataclasses.dataclass(frozen=True)]
)
def test_subclass_has_its_own_dataclass_fields(decorate):
    assert len(dataclasses.fields(Line)) == 3

    @decorate
    class PricedLine(Line):
        price: int = 0

    class Undecorated(PricedLine):
        pass

    for kind in Undecorated, PricedLine:
        assert dataclasses.astuple(kind("MUG", 1, price=5)) == ("MUG", 1, None, 5)


def test_to_json_sorts_fields_but_not_the_keys_of_mappings():
    (item,) = to_json(Page((Item("MUG", attributes={"size": 3, "color": "red"}),)))["items"]
    assert list(item) == sorted(item)
    assert list(item["attributes"]) == ["size", "color"]
    lines = to_json(distinv.Reservation(1, "held", (Line("MUG", 1),), None, NOON))["lines"]
    assert json.dumps(lines) == '[{"location": null, "quantity": 1, "sku": "MUG"}]'


@pytest.mark.slow
@pytest.mark.parametrize("library", ["pandas", "polars"])
def test_data_frame_has_a_column_for_each_field(store, library):
    data_frame = pytest.importorskip(library).DataFrame
    for name in "levels", "items", "ledger", "reservations", "counts", "low_stock":
        rows = list(getattr(store, f"iter_{name}")())
        names = list(attrs.fields_dict(type(rows[0])))
        for source in rows, getattr(store, f"iter_{name}")():
            frame = data_frame(source)
            assert list(frame.columns) == names
            assert list(frame[names[0]]) == [getattr(row, names[0]) for row in rows]


@pytest.mark.slow
def test_polars_reads_long_iterators_with_the_documented_option(store):
    polars = pytest.importorskip("polars")
    for _ in range(1001):
        store.receive({"MUG": 1}, against="none")
        store.reserve({"MUG": 1})
    store.ship({"MUG": 1})
    ledger = polars.DataFrame(store.iter_ledger(), infer_schema_length=None)
    assert ledger["breakdown"][-1]["sold"] == -1
    assert len(polars.DataFrame(store.iter_reservations(), infer_schema_length=None)) == 1002


@pytest.mark.slow
def test_cattrs_converts_values_and_their_subclasses(store):
    converter = pytest.importorskip("cattrs.preconf.json").make_converter()

    @attrs.frozen
    class PricedLine(Line):
        _price: int = 0

    for value in store.ship({"MUG": 1}), store.reserve({"MUG": 1}), PricedLine("MUG", 1, price=5):
        assert converter.loads(converter.dumps(value), type(value)) == value
    assert converter.structure({"label": "", "options": {"a": 1}}, Answer).usage == "a=1"


def test_etag_of_a_reservation_is_the_same_in_every_release():
    reservation = distinv.Reservation(1, "held", (Line("MUG", 1),), None, NOON)
    assert etag_of(reservation) == '"0.1567313303"'
