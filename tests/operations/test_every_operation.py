"""Checks that apply to every command and query, so that a new one cannot be left incomplete.

The examples come from the reference model. An operation's actual effects are read from the ledger
and compared with its declaration.
"""

import re
from contextlib import AsyncExitStack, asynccontextmanager
from functools import cache
from inspect import signature
from itertools import product
from pathlib import Path
from random import Random

import httpx
import msgspec
import pytest
from support.prepared_stores import prepared

from distinv import InvalidRequest, InventoryStore, PartitionedClient, Refused, Rejected
from distinv.api import calls, query_builders
from distinv.api.backend import backend_of
from distinv.config import Limits
from distinv.credentials import RIGHTS, make_claims
from distinv.inventory.permissions import check_read
from distinv.inventory.protocol import declarations as d
from distinv.inventory.protocol import queries
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    CloseAsLost,
    Command,
    Dispatch,
    Expect,
    ExpectIfVersion,
    Kind,
    Metadata,
    SetMemo,
    SetReorderRule,
)
from distinv.inventory.protocol.history import LATE_KINDS, ledger_rows
from distinv.inventory.protocol.outcomes import CountRow, ReservationRow
from distinv.methods.async_inventory import AsyncInventory
from distinv.model import EPOCH, TRANSIT, Reservation
from distinv.partitions.routing import partition_number
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.reference.model import OPENING, ReferenceModel, build
from distinv.testing.reference.operations import COMMANDS as MODELLED
from distinv.testing.reference.operations import QUERIES, Draw
from distinv.web import make_app
from distinv.web.app import OPERATIONS
from distinv.wire.versions import Since

COMMANDS = [name for name in calls.BUILDERS if name != "execute"]
ROUTES = {each.name: each for each in OPERATIONS}
ROUTES["set_reorder_point"] = ROUTES["set_thresholds"]  # HTTP keeps the older name.
RARE_FORMS = [each for each, since in d.OPERATION_SINCE.items() if since >= Since.INCOMING]
"""These need an example of their own, because most of them need an earlier record."""
LOCATIONS = ["main", "back", "hidden"]
MANUAL = Path(__file__).parents[2] / "docs" / "reference/commands.md"

every_command = pytest.mark.parametrize("name", COMMANDS)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@cache
def examples(name):
    """Return sequences of accepted commands that each end with a `name` command."""
    assert name in MODELLED, f"add {name} to the model in testing/reference/"
    found = [example(name, seed) for seed in range(12)]
    draw, state = Draw(Random(0)), ReferenceModel().state
    for _ in range(100):
        form = type(operation_of([(name, draw.arguments(name, state))]))
        if form in RARE_FORMS and sum(type(operation_of(steps)) is form for steps in found) < 3:
            found.append(example(name, len(found), form))
    return found


def example(name, seed, form=d.BaseOperation):
    model = ReferenceModel()
    for step in OPENING:
        model.execute([step])
    draw = Draw(Random(seed), ttls=(600,))
    steps = model.example(name, draw, lambda step: isinstance(operation_of([step]), form))
    return [*OPENING, *steps]


def route_of(name):
    assert name in ROUTES, f"add a route for {name} to web/operations.py"
    return ROUTES[name]


def operation_of(steps):
    """Return the last step's operation. For a kit, this is the one that sets its components."""
    return build(steps[-1:]).operations[-1]


def store_after(steps):
    assert steps[: len(OPENING)] == [*OPENING]
    return run_steps(prepared(InventoryStore(), run_steps), steps[len(OPENING) :])


def run_steps(store, steps=OPENING):
    for name, arguments in steps:
        getattr(store, name)(**arguments)
    return store


@cache
def recorded_examples(name):
    """Return each example with the ledger record of its last step."""
    found = []
    for steps in examples(name):
        with store_after(steps) as store:
            found.append((steps, store.machine._tables.ledger.record(store.seq)))
    return found


@pytest.mark.slow
def test_every_operation_has_an_example():
    drawn = {type(operation_of(steps)) for name in COMMANDS for steps in examples(name)}
    cart = Reservation(1, "held", (), None, EPOCH)  # The examples name reservations by id.
    drawn.add(type(calls.amend(cart, {"A": 1}).operations[0]))
    # The examples apply stocktakes without uncertain lines.
    drawn.add(type(calls.apply_count(1, sides={"A": "counted"}).operations[0]))
    public = {each for each in d.OPERATION_SINCE if each.right != "operate"} - {SetMemo}
    assert public - drawn == set(), "no exported builder in api/builders/ creates these operations"


# --- credentials ----------------------------------------------------------------------------------


@pytest.mark.slow
@every_command
def test_command_requires_exactly_the_permission_it_declares(name):
    for steps in examples(name)[:2]:
        operation = operation_of(steps)
        others = [each for each in RIGHTS if each != operation.right]
        if name == "take_back":  # Whoever may reverse any command may also take goods back.
            others.remove("count")
        with store_after(steps[:-1]) as store:
            denial = store.machine.check_command_access(
                Command((operation,)), make_claims("till", others)
            )
            assert f"it needs the {operation.right!r} right" in denial
            claims = make_claims("till", operation.right)
            assert store.machine.check_command_access(Command((operation,)), claims) == ""


def changed_locations(record):
    found = set()
    for effect in record.effects:
        # A source needs no right for the goods that it sends to a branch, or takes back from there.
        if effect.kind == Kind.REVISE_INCOMING:
            if effect.subject and effect.subject.figure == "received":
                found.add(effect.subject.row.location)
            continue
        found |= {line.location for line in effect.lines}
        if isinstance(effect.subject, ReservationRow):
            found |= {location for _, location, _ in effect.subject.lines}
        elif isinstance(effect.subject, CountRow):
            found.add(effect.subject.location)
    return found


def checked_locations(steps, store):
    """Return the locations that a credential must cover even if their stock does not change."""
    name, arguments = steps[-1]
    if name == "reverse" and "location" not in arguments:
        return changed_locations(store.machine._tables.ledger.record(arguments["seq"]))
    if name == "close_incoming" and arguments["goods"] == "lost":
        return {store.get_incoming(arguments["incoming"]).location}
    if name in ("amend", "fulfill", "release"):
        named = {line.location for line in getattr(operation_of(steps), "lines", ())}
        if name == "amend" or not named or None in named:
            named |= {
                line.location for line in store.get_reservation(arguments["reservation"]).lines
            }
        return named
    if "locations" in arguments and not all(line.location for line in arguments["lines"]):
        return set(arguments["locations"])
    return set()


@pytest.mark.slow
@every_command
def test_command_is_denied_at_a_location_that_the_credential_does_not_cover(name):
    for steps, record in recorded_examples(name):
        operation = operation_of(steps)
        changed = changed_locations(record)
        # A credential with the catalogue right cannot be restricted to locations.
        is_catalogue = operation.right == "catalogue"
        with store_after(steps[:-1]) as store:
            assert bool(changed) != is_catalogue
            changed |= checked_locations(steps, store)
            for foreign in () if is_catalogue else LOCATIONS:
                own = [each for each in LOCATIONS if each != foreign]
                claims = make_claims("till", operation.right, locations=own)
                denial = store.machine.check_command_access(Command((operation,)), claims)
                if name == "take_back" and operation.destination is None:  # It may go anywhere.
                    assert ("specify the location" in denial) == operation.restock
                else:
                    assert (f"not at {foreign}" in denial) == (foreign in changed), steps[-1]


# --- declarations ---------------------------------------------------------------------------------


@pytest.mark.slow
@every_command
def test_ledger_records_the_declared_kind_and_reason_of_each_operation(name):
    for steps, record in recorded_examples(name):
        operation = operation_of(steps)
        effects = [each for each in record.effects if each.kind == operation.kind]
        assert len(effects) == len(build(steps[-1:]).operations)
        if operation.reason is None:
            assert not any(line.delta for effect in effects for line in effect.lines)
        reasons = {row.reason for row in ledger_rows(record) if row.kind != "shortfall"}
        if name == "take_back":  # It stores its own default, because its kind has another.
            assert reasons == {operation.about.reason.lower() or "returned"}
        else:
            assert reasons <= {operation.about.reason or operation.reason}


def late_changes(steps):
    """Count every level, and then send the last step with an earlier time.

    Return whether it booked a change that a count absorbed, and whether it changed the stock.
    """
    operation = operation_of(steps)
    with store_after(steps[:-1]) as store:

        def stock():
            levels = [at for at in store.iter_levels() if at.location != TRANSIT]
            return {(at.sku, at.location): at.on_hand for at in levels if at.on_hand}

        before = stock()
        countable = [place for place in store.list_locations() if place.name != TRANSIT]
        for item, place in product(store.list_items(), countable):
            on_hand = before.get((item.sku, place.name), 0)
            store.set_on_hand(item.sku, on_hand, location=place.name, force=True, reason="count")
        if hasattr(operation, "count") and hasattr(operation, "if_version"):
            version = store.get_count(operation.count).version
            operation = msgspec.structs.replace(operation, if_version=version)
        about = msgspec.structs.replace(operation.about, occurred=1)
        call = calls.together([msgspec.structs.replace(operation, about=about)], None)
        try:
            return bool(store.execute([call]).already_counted), stock() != before
        except Refused:  # For example, the counts have changed a version.
            return None


@pytest.mark.slow
@pytest.mark.parametrize("declared", d.OPERATION_SINCE, ids=lambda each: each.__name__)
def test_operation_may_be_late_exactly_if_it_declares_so(declared):
    assert declared.may_be_late == (declared.kind in LATE_KINDS), "one kind needs one answer"
    if declared.reason is None:  # The test above shows that it changes no stock.
        assert not declared.may_be_late
        return
    if declared.kind == Kind.APPLY_COUNT:  # Its builder refuses a time.
        assert not declared.may_be_late
        return
    own = [at for name in COMMANDS for at in examples(name) if type(operation_of(at)) is declared]
    results = list(filter(None, map(late_changes, own)))
    assert results
    # A loss happens in transit, where nobody can count.
    may_be_absorbed = declared.may_be_late and declared is not CloseAsLost
    assert any(is_absorbed for is_absorbed, _ in results) == may_be_absorbed
    if declared.kind != Kind.SET_ON_HAND:
        assert not any(has_moved for _, has_moved in results), "book the movement through Timing"


def test_guide_passes_every_required_argument_of_a_declaration():
    guide = (MANUAL.parents[1] / "extend/contributing.md").read_text("utf-8")
    example = guide.partition("@operation(")[2].partition(")")[0]
    signature(d.operation).bind(**dict.fromkeys(re.findall(r"(\w+)=", example)))


def spoiled(value):
    """Yield copies of a struct or tuple, each with one string or number far out of range."""
    if isinstance(value, msgspec.Struct):
        for field in value.__struct_fields__:
            for bad in () if field == "about" else spoiled(getattr(value, field)):
                yield msgspec.structs.replace(value, **{field: bad})
    elif isinstance(value, tuple) and value:
        yield from [(bad, *value[1:]) for bad in spoiled(value[0])]
    elif isinstance(value, str):
        yield "x" * 100_000
    elif isinstance(value, int) and not isinstance(value, bool):
        yield 2**64 - 1


@pytest.mark.slow
@every_command
def test_command_validates_every_field(name):
    for steps in examples(name):
        for operation in spoiled(operation_of(steps)):
            with pytest.raises(InvalidRequest):
                operation.check(Limits())


def test_incomplete_declaration_is_rejected():
    declared = {"since": 3, "kind": Kind.SHIP, "reason": "sold", "across": d.Across.REJECTED}

    class Untouching(d.BaseOperation, frozen=True, tag=200):
        about: Metadata = NO_METADATA

        def check(self, limits): ...

    class Shadowing(d.BaseOperation, frozen=True, tag=200):
        kind: str
        about: Metadata = NO_METADATA

        def check(self, limits): ...

        def touches(self): ...

    for right, cls, message in (
        ("sell", Untouching, "must define the method `touches`"),
        ("steal", Shadowing, "must require one of these rights"),
        ("sell", Shadowing, "cannot have a field named `kind`"),
    ):
        with pytest.raises(TypeError, match=message):
            d.operation(right=right, may_be_late=False, **declared)(cls)
    with pytest.raises(TypeError, match="may_be_late"):
        d.operation(right="sell", **declared)
    with pytest.raises(TypeError, match="add it to MOVEMENTS"):
        d.operation(right="sell", may_be_late=False, **declared | {"kind": Kind.RESERVE})
    with pytest.raises(TypeError, match="Untouching, Shadowing: declare it"):
        d.require_all([Untouching, Shadowing], d.OPERATION_SINCE, "declare it")


@pytest.mark.slow
@every_command
def test_documentation_lists_each_operation_correctly(name):
    """The table describes the oldest form of each command."""
    operations = map(operation_of, examples(name))
    operation = min(operations, key=lambda each: each.__struct_config__.tag)
    route = route_of(name)
    across = operation.across.name.lower().replace("_", " ")
    row = f"| `{name}` | `{operation.right}` | `{route.method} {route.path}` | {across} |"
    assert row in MANUAL.read_text("utf-8").splitlines(), "run tools/generate_reference.py"


# --- other interfaces -----------------------------------------------------------------------------


@asynccontextmanager
async def inventory_with(steps, partitions=0):
    async with AsyncExitStack() as stack:
        clusters = [
            await stack.enter_async_context(MemoryCluster(1, name=f"shop-{number + 1}"))
            for number in range(partitions or 1)
        ]
        clients = [each.client() for each in clusters]
        client = PartitionedClient(clients) if partitions else clients[0]
        await stack.enter_async_context(client)
        for name, arguments in steps:
            await getattr(client, name)(**arguments)
        yield client


async def contents(client):
    """Return the inventory state, without the ids, versions and times that vary between runs."""
    return (
        [
            (each.sku, each.name, each.scale, each.discontinued, each.barcodes)
            for each in await client.list_items()
        ],
        [(each.name, each.sellable) for each in await client.list_locations()],
        [
            (each.sku, each.location, each.on_hand, each.reserved, each.committed, each.waiting)
            for each in await client.list_levels()
        ],
        [(each.state, each.lines, each.fulfilled) for each in await client.list_reservations()],
        [(each.sku, each.reorder_point) for each in await client.list_low_stock()],
        sorted((row.sku, row.delta, row.reference or "") for row in await client.ledger()),
    )


async def contents_after(steps):
    """Return the contents of a store whose methods were called directly."""
    with store_after(steps) as store:
        inventory = AsyncInventory()
        inventory._backend = backend_of(store)
        return await contents(inventory)


def as_json(name, arguments):
    sent = msgspec.to_builtins(arguments)
    if name == "set_on_hand":
        sent["on_hand"] = sent.pop("quantity")
    return sent


async def by_execute(http, name, arguments):
    body = {"ops": [{"op": name, **as_json(name, arguments)}]}
    return await http.post("/execute", json=body, headers={"Idempotency-Key": name})


async def by_route(http, name, arguments):
    route, sent = route_of(name), as_json(name, arguments)
    first = next(iter(calls.BUILDERS[name].__code__.co_varnames))
    path = route.path.format_map({part: sent.pop(first) for part in route.parts})
    query = {each: sent.pop(each) for each in getattr(route.query, "__struct_fields__", ())}
    version = sent.pop("if_version", None) if route.compares else None
    headers = {"If-Match": f'"{version}"'} if version else {}
    if version == 0:
        headers = {"If-None-Match": "*"}
    if route.needs_key or route.needs_key_with:
        headers["Idempotency-Key"] = name
    body = None if route.body is None else sent
    return await http.request(route.method, path, params=query, headers=headers, json=body)


@pytest.mark.slow
@pytest.mark.anyio
@every_command
async def test_http_request_has_the_same_effect_as_the_method(name):
    for example in one_of_each_form(examples(name)):
        await check_http(example)


def one_of_each_form(found):
    """Return an example for each operation type, since that depends on the arguments."""
    return [*{type(operation_of(steps)): steps for steps in reversed(found)}.values()]


async def check_http(example):
    *steps, (name, arguments) = example
    expected = await contents_after(example)
    for send in by_route, by_execute:
        async with inventory_with(steps) as client:
            transport = httpx.ASGITransport(
                make_app(client, needs_credential=False, hosts=("localhost",))
            )
            async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as http:
                response = await send(http, name, arguments)
            assert response.is_success, response.text
            assert await contents(client) == expected


def may_be_rejected(steps):
    """Return whether the manual allows a client with two partitions to reject the operation."""
    operation = operation_of(steps)
    targets = operation.touches()
    if steps[-1][0] == "amend":  # The reservation's own lines determine its partition.
        created = [each for each in steps if each[0] == "reserve"]
        targets = [*targets, *operation_of([created[operation.reservation - 1]]).touches()]
    of_one_partition = d.OfStocktake | d.NewStocktake | d.OfCommand | d.OfOrder
    if any(isinstance(each, of_one_partition) for each in targets):
        return True
    numbers = {partition_number(each.sku, 2) for each in targets if hasattr(each, "sku")}
    needs_one_partition = operation.across is d.Across.REJECTED or operation.about.has_happened
    return needs_one_partition and len(numbers) > 1


@pytest.mark.slow
@pytest.mark.anyio
@every_command
@pytest.mark.sampled
async def test_partitions_apply_a_command_fully_or_reject_it(name):
    """Examples that use `if_version` are skipped, because versions differ between partitions."""
    assert len({partition_number(sku, 2) for sku in "ABC"}) == 2
    usable = [each for each in examples(name) if not each[-1][1].get("if_version")]
    forms = one_of_each_form(usable)
    for steps in [*forms, *(each for each in usable[1:3] if each not in forms)]:
        async with inventory_with((), partitions=2) as client:
            ids = {}
            for done, (method, arguments) in enumerate(steps):
                if "reservation" in arguments:
                    arguments = {**arguments, "reservation": ids[arguments["reservation"]]}
                try:
                    value = await getattr(client, method)(**arguments)
                except InvalidRequest:
                    assert may_be_rejected(steps[: done + 1])
                    steps = steps[:done]
                    break
                except Rejected:
                    # Partitions have no kits, records or reorder rules.
                    form = type(operation_of(steps[: done + 1]))
                    if not (
                        arguments.get("components")
                        or form in (Expect, ExpectIfVersion, Dispatch, SetReorderRule)
                    ):
                        raise
                    steps = steps[:done]
                    break
                if method == "reserve":
                    ids[len(ids) + 1] = value.id
            found = await contents(client)
        # Skip the ledger, since a cross-partition order uses its own references.
        assert found[:-1] == (await contents_after(steps))[:-1]
    assert usable


# --- queries --------------------------------------------------------------------------------------


@cache
def query_examples():
    """Return example queries for every method, plus those that only the library sends."""
    model, draw = ReferenceModel(), Draw(Random(0))
    for step in OPENING:
        model.execute([step])
    built = [
        query_builders.BUILDERS[name](**draw.arguments(name, model.state))
        for name in sorted(QUERIES.keys() & query_builders.BUILDERS.keys())
        for _ in range(8)
    ]
    return [each.query for each in built] + [
        queries.ResolveQuery("s0000000000000001:1"),
        queries.HistoryQuery((1, 0), 10),
        queries.FormerUnitsQuery((queries.EntryKey(1, "A", "main", 2, 2),)),
        queries.ThresholdsQuery("A", 10),
        queries.UnknownNamesQuery(("A",), ("main",)),
        queries.UncountedSinceQuery(1, "", None, 10, 0),
        queries.LatestCountsQuery((("A", "main"),)),
        queries.ReversalsQuery("order"),
        queries.LastReversalsQuery((1,)),
        queries.ItemsQuery(("MUG",)),
        queries.DeliveryQuery(calls.receive({"MUG": 1}, against="PO-7").operations[0], "key", 1),
    ]


@pytest.mark.parametrize("kind", d.QUERIES, ids=lambda kind: kind.__name__)
def test_query_checks_permission_and_validates_every_field(kind):
    found = [each for each in query_examples() if type(each) is kind]
    assert found, f"add {kind.__name__} to the reference model"
    others = make_claims("till", [each for each in RIGHTS if each != kind.right])
    for query in found:
        assert check_read(query, others, lambda session: "another") != ""
        assert check_read(query, make_claims("till", kind.right), lambda session: "") == ""
        for bad in spoiled(query):
            with pytest.raises(InvalidRequest):
                bad.check(Limits())
