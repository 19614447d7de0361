"""`Refused`, `error.reason`, and the hint about stock at other locations."""

import pickle

import anyio
import pytest
from support.files.reports import report_of

import distinv
from distinv import InsufficientStock, InventoryStore, Limits, Refused, Rejected, calls
from distinv.credentials import make_claims
from distinv.partitions.results import combine_errors
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.key_file import load_key
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.usefixtures("current_files")

PLAIN = "9 of 'B' wanted at 'main', 0 available."
HINT = " Other locations have stock: 5 of 'B' at 'annex'."
SETUP = [
    calls.put_item("B"),
    calls.put_location("annex"),
    calls.put_location("broken", sellable=False),
    calls.receive({"B": 5}, location="annex"),
    calls.receive({"B": 7}, location="broken"),
]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
def store():
    with InventoryStore() as store:
        store.execute(SETUP)
        yield store


def refusal(method, *arguments, **options):
    with pytest.raises(Refused) as raised:
        method(*arguments, **options)
    return raised.value


def test_refused_covers_only_definite_refusals_and_rejected_keeps_its_meaning():
    others = {distinv.NotFound, distinv.InvalidRequest, distinv.PermissionDenied}
    assert set(Refused.__subclasses__()) == {Rejected, *others}
    assert not any(issubclass(kind, Rejected) for kind in others)


def test_commands_queries_and_validation_give_a_reason(store):
    errors = {
        "too_few": refusal(store.ship, {"B": 1}),
        "not_sellable": refusal(store.ship, {"B": 1}, location="broken"),
        "no_item": refusal(store.get_item, "C"),
        "quantity": refusal(store.ship, {"B": 0}),
    }
    assert [pickle.loads(pickle.dumps(each)).reason for each in errors.values()] == [*errors]


def test_shortage_names_only_other_sellable_locations(store):
    error = refusal(store.reserve, {"B": 9})
    assert str(error) == str(combine_errors([error])) == PLAIN + HINT
    split = refusal(store.ship, {"B": 9}, locations=["main", "annex"], split=True)
    assert "Other" not in str(split)


def test_hint_is_not_stored(store):
    session, number = store.ship({"B": 1}, location="annex").idempotency_key.split(":")
    assert "annex" in str(refusal(store.ship, {"B": 9}))
    assert str(store.resolve(f"{session}:{int(number) + 1}")) == PLAIN


def test_shortage_of_an_item_that_the_command_created_has_no_hint(store):
    error = refusal(store.execute, [calls.put_item("C"), calls.ship({"C": 9})])
    assert str(error) == PLAIN.replace("B", "C")
    assert store.available("B") == 5


def test_search_for_the_hint_is_bounded(store):
    store.execute([calls.put_location(f"shop-{number:03}") for number in range(200)])
    store.receive({"B": 1}, location="shop-199")
    assert str(refusal(store.ship, {"B": 9})) == PLAIN + HINT


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize(
    ("may", "locations", "hint"), [("till", [], HINT), ("till", ["main"], ""), ("sell", [], "")]
)
async def test_hint_needs_an_unrestricted_reader(may, locations, hint):
    key = distinv.new_key()
    claims = make_claims("till", may=may, locations=locations)
    credential = make_credential(load_key(key), claims)
    async with MemoryCluster(key=key) as cluster:
        async with cluster.client("office") as office, cluster.client(key=credential) as till:
            await office.execute(SETUP)
            with pytest.raises(InsufficientStock) as raised:
                await till.ship({"B": 9})
        assert str(raised.value) == PLAIN + hint
        await cluster.converged()


@pytest.mark.slow
@pytest.mark.anyio
async def test_only_a_few_shortages_of_a_batch_get_a_hint():
    messages = []

    async def sell():
        with pytest.raises(InsufficientStock) as raised:
            await till.ship({"B": 9})
        messages.append(str(raised.value))

    async with MemoryCluster(1) as cluster, cluster.client() as till:
        await till.execute(SETUP)
        async with anyio.create_task_group() as tasks:
            for _ in range(100):
                tasks.start_soon(sell)
    assert set(messages) == {PLAIN, PLAIN + HINT}


@pytest.mark.parametrize(("option", "limit"), [("reason", 64), ("reference", 255), ("note", 2000)])
@pytest.mark.parametrize("value", [1.5, "x" * 2001], ids=["float", "long"])
def test_message_quotes_the_limit_of_its_option(store, option, limit, value):
    assert f"at most {limit} " in str(refusal(store.receive, {"B": 1}, **{option: value}))


def test_overflow_names_the_configured_limit():
    with InventoryStore(limits=Limits(level_max=10)) as store:
        store.put_item("B")
        assert "level_max" in str(refusal(store.receive, {"B": 11}))


def test_lowering_the_stock_names_the_open_orders_that_prevent_it(store):
    store.receive({"B": 4})
    delivery = store.receive({"B": 46})
    assert "orders" not in str(refusal(store.adjust, {"B": -51}))
    store.reserve({"B": 7}, commit=True)
    count = store.open_count()
    store.record_count(count, {"B": 4})
    for error in (
        refusal(store.adjust, {"B": -46}),
        refusal(store.set_on_hand, "B", 4, force=True),
        refusal(store.transfer, {"B": 46}, "main", "annex"),
        refusal(store.reverse, delivery.seq),
        refusal(store.execute, [calls.put_item("C"), calls.apply_count(count)]),
    ):
        assert "50 to 4, because open orders have 7" in str(pickle.loads(pickle.dumps(error)))
        assert "wanted" not in str(error)
        assert error.shortages == (distinv.Shortage("B", "main", 46, 43),)
        assert error.reason in ("too_few", "below_committed")
    assert "orders" not in str(refusal(store.purchase, {"B": 46}))
    changed_first = refusal(store.execute, [calls.ship({"B": 1}), calls.adjust({"B": -46})])
    assert "open orders" in str(changed_first)
    assert "50" not in str(changed_first)


@pytest.mark.parametrize("dry_run", [False, True])
def test_import_names_the_open_orders_that_prevent_a_line(store, tmp_path, dry_run):
    store.reserve({"B": 4}, location="annex")
    path = tmp_path / "stock.csv"
    path.write_text("sku,quantity,location\nB,3,annex\n")
    report = report_of(store.import_file, path, kind="set", dry_run=dry_run)
    assert "open orders need 4 of the 5 on hand" in report.errors[0].message


def test_outage_after_a_rejection_neither_hides_it_nor_ignores_a_short_timeout(store, monkeypatch):
    async def fail(query):
        timeouts.append(query.options["timeout"])
        raise distinv.Unavailable

    timeouts = []
    monkeypatch.setattr(store._backend, "query", fail)
    for timeout in 0.1, 30:
        with pytest.raises(distinv.InsufficientStock):
            store.adjust({"B": -99}, timeout=timeout)
    assert timeouts == [0.1, 1]
