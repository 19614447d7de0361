"""Every shared limit can be lowered and raised, and each change takes effect or is refused."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
import pytest
from attrs import evolve, fields_dict, frozen
from support.inventory.inventory_kit import DAY_US, Log

from distinv import ConfigError, InvalidRequest, InventoryStore, calls
from distinv._util.field_types import NUMBER_MAX
from distinv.config import NO_KEY_LIMIT, SECOND, Limits, SharedLimits
from distinv.errors import DistinvError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.outcomes import Accepted, decode_outcome
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.wire.batch import ClusterSettings, OpenCommand, SessionCommand
from distinv.wire.shared_limits import encode_limits
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = pytest.mark.anyio

DEFAULTS = Limits()


@pytest.fixture
def anyio_backend() -> Any:
    return jumping_clock("asyncio")


# --- the two ways to change a limit ---------------------------------------------------------------


class OnCluster:
    def __init__(self, cluster: MemoryCluster, client: Any) -> None:
        self._cluster = cluster
        self._client = client

    async def set_limit(self, name: str, value: int) -> None:
        shown = await self._client.limits(confirmed=True, **{name: value})
        assert shown[name] == value

    async def run(self, *commands: Any, **options: Any) -> Any:
        return await self._client.execute(commands, **options)

    @property
    def machine(self) -> StateMachine:
        return self._cluster.servers[0].cluster._engine.machine


class OnStore:
    def __init__(self, path: Path) -> None:
        self._path = path
        self.store = InventoryStore(path)

    async def set_limit(self, name: str, value: int) -> None:
        self.store.close()
        self.store = InventoryStore(self._path, limits=Limits(**{name: value}))
        self.store.put_item("A")  # The first command records the limits.

    async def run(self, *commands: Any, **options: Any) -> Any:
        return self.store.execute(commands, **options)

    @property
    def machine(self) -> StateMachine:
        return self.store.machine


Deployment = OnCluster | OnStore


@asynccontextmanager
async def open_shop(kind: str, directory: Path) -> AsyncIterator[Deployment]:
    if kind == "cluster":
        async with MemoryCluster(1) as cluster, cluster.client() as client:
            await client.put_item("A")
            yield OnCluster(cluster, client)
        return
    shop = OnStore(directory / "shop")
    try:
        shop.store.put_item("A")
        yield shop
    finally:
        shop.store.close()


# --- probes, which return whether the inventory permits `size` of what a limit measures -----------

Probe = Callable[[Deployment, int], Awaitable[bool]]


def by_commands(use: Callable[[Deployment, int], Awaitable[object]]) -> Probe:
    async def probe(shop: Deployment, size: int) -> bool:
        try:
            await use(shop, size)
        except DistinvError:
            return False
        return True

    return probe


def by_call(build: Callable[[int], Any]) -> Probe:
    return by_commands(lambda shop, size: shop.run(build(size)))


def by_log(use: Callable[[Log, int], bool]) -> Probe:
    """Probe a limit that callers cannot observe directly, in a log with the shop's limits."""

    async def probe(shop: Deployment, size: int) -> bool:
        log = Log(StateMachine())
        log.append(
            ClusterSettings(NEWEST_PROTOCOL, encode_limits(shop.machine.limits, NEWEST_PROTOCOL))
        )
        return use(log, size)

    return probe


async def run_in_parts(shop: Deployment, commands: list[Any], step: int = 5_000) -> None:
    for start in range(0, len(commands), step):
        await shop.run(*commands[start : start + step])


async def count_skus(shop: Deployment, size: int) -> None:
    earlier = shop.machine._tables.counts.last  # Its stocktake may still have the same items.
    skus = [f"sku-{earlier}-{number}" for number in range(size)]
    step = min(size // 2, 2_500)
    await run_in_parts(shop, [calls.put_item(sku) for sku in skus], step)
    await shop.run(calls.open_count())
    count = shop.machine._tables.counts.last
    for start in range(0, size, step):
        await shop.run(calls.record_count(count, dict.fromkeys(skus[start : start + step], 1)))


async def reserve_for(shop: Deployment, size: int) -> None:
    await shop.run(calls.receive({"A": 1}), calls.reserve({"A": 1}, ttl=size / SECOND))


async def reserve_lines(shop: Deployment, size: int) -> None:
    skus = [f"sku-{number}" for number in range(min(size, 5_000))]
    await shop.run(*map(calls.put_item, skus))
    await shop.run(calls.receive(dict.fromkeys(skus, 100)))
    for start in range(0, size, len(skus)):
        await shop.run(calls.reserve(dict.fromkeys(skus[: size - start], 1)))


async def use_keys(shop: Deployment, size: int) -> None:
    for number in range(size):
        await shop.run(calls.receive({"A": 1}), idempotency_key=f"key-{number}")


async def use_long_key(shop: Deployment, size: int) -> None:
    await shop.run(calls.receive({"A": 1}), idempotency_key="x" * size)


async def add_locations(shop: Deployment, size: int) -> None:
    await run_in_parts(shop, [calls.put_location(f"at-{number}") for number in range(size - 1)])


async def open_counts(shop: Deployment, size: int) -> None:
    await shop.run(*[calls.open_count()] * size)


async def send_bytes(shop: Deployment, size: int) -> None:
    await shop.run(*[calls.receive({"A": 1}, note="x" * 1_000)] * (size // 1_000 + 1))


async def record_bytes(shop: Deployment, size: int) -> None:
    """Change an item repeatedly. The ledger records the whole item each time."""
    await shop.run(calls.put_item("A", attributes={"text": "x" * 1_000}))
    await shop.run(*[calls.put_item("A", name=str(number)) for number in range(size // 1_000 + 1)])


def run_all(log: Log, commands: list[Any]) -> int:
    """Apply commands in a new session, and return its id."""
    session = log.open(nonce=len(log.entries))
    for number, command in enumerate(commands, 1):
        log.append(SessionCommand(session, number, 0, command.encode()))
    return session


def remembers_key(log: Log, size: int) -> bool:
    keyed = calls.put_item("A", idempotency_key="key")
    run_all(log, [keyed])
    log.now_us += size - 1
    outcome = decode_outcome(log.send(log.open(nonce=99), 1, keyed).result)
    return isinstance(outcome, Accepted) and outcome.replayed


def forgets_keys(log: Log, size: int) -> bool:
    counted = evolve(log.machine.limits, keys_max=10_000)  # Only counted keys are removed singly.
    log.append(ClusterSettings(NEWEST_PROTOCOL, encode_limits(counted, NEWEST_PROTOCOL)))
    run_all(log, [calls.put_item("A", idempotency_key=str(number)) for number in range(size)])
    log.now_us += 8 * DAY_US
    log.append()
    return log.machine._keys.count == 0


def keeps_sessions(log: Log, size: int) -> bool:
    for start in range(0, size, 500):
        log.append(*[OpenCommand(nonce + 1, "") for nonce in range(start, min(size, start + 500))])
    return log.machine.session_count == size


def keeps_idle_session(log: Log, size: int) -> bool:
    session = log.open()
    log.now_us += size - 1
    return log.send(session, 1, calls.put_item("A")).kind == "result"


def keeps_results(log: Log, size: int) -> bool:
    session = run_all(log, [calls.put_item("A")] * size)
    return log.machine.result(session, 1) is not None


def returns_bytes(log: Log, size: int) -> bool:
    session = run_all(log, [calls.put_item("A", attributes={"text": "x" * 1_000})])
    changes = [calls.put_item("A", name=str(number)) for number in range(size // 1_000 + 1)]
    return len(log.send(session, 2, calls.execute(changes)).result) >= size


def expires_lines(log: Log, size: int) -> bool:
    reservations = size // 3 + 1  # The expiry of one line counts as three lines of work.
    stock = [calls.put_item("A"), calls.receive({"A": size})]
    run_all(log, [*stock, *[calls.reserve({"A": 1}, ttl=1)] * reservations])
    log.now_us += 2 * SECOND
    log.append()
    return log.machine._tables.reservations.lines == 0


def attributes_of_size(size: int) -> dict[str, str]:
    overhead = len(msgspec.msgpack.encode({"text": "x" * size})) - size
    return {"text": "x" * (size - overhead)}


# --- the table ------------------------------------------------------------------------------------


@frozen
class Case:
    probe: Probe
    low: int
    """A value below the default. The limit must then permit half of it, but not twice as much."""
    can_exceed_default: bool


CASES = {
    # A higher value permits larger stocktakes and reservations, but not a larger single call.
    "lines_per_command": Case(by_commands(count_skus), 8, True),
    "quantity_max": Case(by_call(lambda size: calls.receive({"A": size})), 8, False),
    "level_max": Case(by_call(lambda size: calls.receive({"A": size})), 8, False),
    "sku_chars": Case(by_call(lambda size: calls.put_item("x" * size)), 8, False),
    "name_chars": Case(by_call(lambda size: calls.put_item("A", name="x" * size)), 8, False),
    "reference_chars": Case(
        by_call(lambda size: calls.receive({"A": 1}, reference="x" * size)), 8, False
    ),
    "note_chars": Case(by_call(lambda size: calls.receive({"A": 1}, note="x" * size)), 8, False),
    "reason_chars": Case(
        by_call(lambda size: calls.receive({"A": 1}, reason="x" * size)), 8, False
    ),
    "attributes_bytes": Case(
        by_call(lambda size: calls.put_item("A", attributes=attributes_of_size(size))), 100, False
    ),
    "scale_max": Case(by_call(lambda size: calls.put_item("B", scale=size)), 4, False),
    "batch_bytes": Case(by_commands(send_bytes), 10_000, False),
    "effects_bytes": Case(by_commands(record_bytes), 10_000, True),
    "key_chars": Case(by_commands(use_long_key), 8, False),
    "keys_max": Case(by_commands(use_keys), 8, False),
    "keys_kept_us": Case(by_log(remembers_key), DAY_US, False),
    "keys_forgotten": Case(by_log(forgets_keys), 8, True),
    "sessions_max": Case(by_log(keeps_sessions), 8, True),
    "session_kept_us": Case(by_log(keeps_idle_session), 3_600 * SECOND, True),
    "session_window": Case(by_log(keeps_results), 8, True),
    "session_results_bytes": Case(by_log(returns_bytes), 10_000, True),
    "locations_max": Case(by_commands(add_locations), 8, True),
    "reservations_max": Case(by_commands(reserve_lines), 8, True),
    "reservations_expired": Case(by_log(expires_lines), 8, True),
    "reservation_ttl_us": Case(by_commands(reserve_for), DAY_US, False),
    "counts_max": Case(by_commands(open_counts), 8, True),
}
UNLIMITED = ("level_max", "keys_max", "keys_kept_us")
"""The limits whose default means no limit."""
RAISABLE = [name for name, case in CASES.items() if case.can_exceed_default]
LOWER_ONLY = [name for name in CASES if name not in (*RAISABLE, *UNLIMITED)]

on_both = pytest.mark.parametrize("kind", ["cluster", "store"])


def test_every_shared_limit_has_a_case() -> None:
    assert list(CASES) == list(fields_dict(SharedLimits))
    assert all(getattr(DEFAULTS, name) >= NO_KEY_LIMIT for name in UNLIMITED)


@pytest.mark.slow
@on_both
@pytest.mark.parametrize("name", CASES)
async def test_lowered_limit_takes_effect_until_it_is_raised_again(
    tmp_path: Path, kind: str, name: str
) -> None:
    case = CASES[name]
    async with open_shop(kind, tmp_path) as shop:
        await shop.set_limit(name, case.low)
        assert await case.probe(shop, case.low // 2)
        assert not await case.probe(shop, 2 * case.low)
        await shop.set_limit(name, NUMBER_MAX if name in UNLIMITED else getattr(DEFAULTS, name))
        assert await case.probe(shop, 2 * case.low)


@pytest.mark.slow
@on_both
@pytest.mark.parametrize("name", RAISABLE)
async def test_limit_above_its_default_takes_effect(tmp_path: Path, kind: str, name: str) -> None:
    default = getattr(DEFAULTS, name)
    async with open_shop(kind, tmp_path) as shop:
        await shop.set_limit(name, 3 * default // 2)
        assert await CASES[name].probe(shop, default + 1)


@pytest.mark.slow
@pytest.mark.parametrize("name", LOWER_ONLY)
async def test_cluster_refuses_a_limit_that_would_have_no_effect(name: str) -> None:
    default = getattr(DEFAULTS, name)
    advice = f"{name} cannot be raised above its default; use at most {default}"
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        with pytest.raises(ConfigError, match=advice):
            await client.limits(counts_max=7, **{name: default + 1})
        unchecked = f'{{"{name}": {default + 1}}}'  # A client of release 0.4 sends this.
        with pytest.raises(InvalidRequest, match=advice):
            await client._admin_request("limits", None, None, name=unchecked)
        limits = await client.limits()
        assert (limits[name], limits["counts_max"]) == (default, DEFAULTS.counts_max)


@pytest.mark.slow
@pytest.mark.parametrize("name", LOWER_ONLY)
async def test_store_opens_with_a_limit_that_acts_like_its_default(
    tmp_path: Path, name: str
) -> None:
    default = getattr(DEFAULTS, name)
    async with open_shop("store", tmp_path) as shop:
        await shop.set_limit(name, 2 * default)
        assert await CASES[name].probe(shop, default // 2)
        assert not await CASES[name].probe(shop, default + 1)


@pytest.mark.slow
async def test_server_starts_with_an_option_without_effect_and_says_so(
    caplog: pytest.LogCaptureFixture,
) -> None:
    config = evolve(quick(), limits=evolve(quick().limits, note_chars=5_000))
    async with MemoryCluster(1, config=config) as cluster, cluster.client() as client:
        await client.put_item("A")
        assert (await client.limits())["note_chars"] == DEFAULTS.note_chars
        assert (await client.limits(counts_max=7))["counts_max"] == 7
    assert "note_chars cannot be raised above its default" in caplog.text
