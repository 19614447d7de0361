"""Limits that fill up are reported before they reject commands, and can be raised."""

import math
from typing import Any

import anyio
import pytest
from attrs import evolve, fields
from support.cli.command_line import CommandLine
from support.polling import eventually

from distinv import Rejected
from distinv.cli.cluster import status
from distinv.cli.cluster.limits import with_limits
from distinv.cli.doctor.diagnosis import diagnose
from distinv.cli.doctor.findings import Finding
from distinv.cli.main import make_parser
from distinv.client.status_assembly import cluster_status
from distinv.config import Config, Limits, lan
from distinv.entry import Ballot
from distinv.telemetry.metrics import ServerMetrics
from distinv.testing.cluster import MemoryCluster, quick
from distinv.testing.processes import ServerProcesses
from distinv.wire.messages import ServerInfo, StatusReply
from distinv.wire.shared_limits import LimitUse, named_limits

SERVE = ("serve", "--cluster", "shop", "--data", "unused")


def reply(*uses: LimitUse, applied: int = 9) -> StatusReply:
    return StatusReply(
        *(1, 1, "s1", "shop", 77, "leader", 1, Ballot(3, 1), 9, 9, applied, 5, "", "", "bully"),
        (ServerInfo(1, "s1", None, "leader", 9, True),),
        0,
        limit_use=uses,
    )


def about_limits(*replies: StatusReply) -> list[Finding]:
    return [each for each in diagnose("shop", replies) if "raise the limit " in each.text]


def limited(**limits: Any) -> Config:
    return evolve(quick(), limits=Limits(**limits))


# --- reports --------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", ["reservations_max", "from_a_later_release"])
@pytest.mark.parametrize(
    ("used", "maximum", "good"),
    [
        (799, 1_000, []),
        (800, 1_000, [True]),
        (989, 1_000, [True]),
        (999, 1_000, [False]),  # A reservation of two lines is rejected.
        (2_000, 1_000, [False]),  # The limit was lowered.
        (0, 0, [False]),
    ],
)
def test_doctor_warns_and_then_fails(name: str, used: int, maximum: int, good: list[bool]) -> None:
    found = about_limits(reply(LimitUse(name, used, maximum)))
    assert [each.good for each in found] == good
    assert all(f"distinv limits {name}=N" in each.text for each in found)


def test_most_up_to_date_report_counts() -> None:
    old_release, outdated = reply(applied=9), reply(LimitUse("counts_max", 10, 10), applied=3)
    assert not about_limits(outdated, reply(LimitUse("counts_max", 10, 100), applied=8))
    assert about_limits(old_release, outdated)


def test_status_shows_a_filling_limit(capsys: pytest.CaptureFixture[str]) -> None:
    status.show(cluster_status([reply(LimitUse("counts_max", 850, 1_000))], {}))
    assert "the limit counts_max is 85% used (850 of 1,000)" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.anyio
async def test_gauges_show_each_limit_that_is_set() -> None:
    metrics = ServerMetrics()
    config = limited(keys_max=10, reservations_max=20, counts_max=30, locations_max=math.inf)
    value = metrics.registry.get_sample_value
    async with MemoryCluster(1, config=config, plugins=[metrics]) as shop, shop.client() as client:
        for sku in "AB":
            await client.put_item(sku)
        await client.receive({"A": 5, "B": 5})
        await client.reserve({"A": 1, "B": 1}, ttl=600)
        for key in "abc":
            await client.ship({"A": 1}, idempotency_key=key)
        await client.open_count()
        with anyio.fail_after(30):
            await eventually(lambda: value("distinv_limit_used", {"limit": "counts_max"}))
        assert {
            name: [value(f"distinv_limit_{gauge}", {"limit": name}) for gauge in ("used", "max")]
            for name in ("keys_max", "reservations_max", "counts_max", "locations_max")
        } == {
            "keys_max": [3, 10],
            "reservations_max": [2, 20],
            "counts_max": [1, 30],
            "locations_max": [None, None],
        }
        assert value("distinv_idempotency_keys_free") == 7


# --- raising a limit ------------------------------------------------------------------------------


async def majority_heard(shop: MemoryCluster, **limits: int) -> None:
    """Wait until a beacon has told the leader that a second server has this new limit."""
    (limit,) = named_limits(limits)
    leader = await shop.leader()
    others = leader.cluster._engine.peers.other_limits
    await shop._until("the leader has heard a beacon", lambda: bool(others.supporters(limit)))


@pytest.mark.slow
@pytest.mark.anyio
async def test_restarting_each_server_raises_a_full_limit() -> None:
    """Follow "Changing a shared limit" in docs/reference/configuration.md."""
    async with MemoryCluster(config=limited(keys_max=1)) as shop, shop.client() as client:
        await client.put_item("MUG", idempotency_key="first")
        first, second = await shop.followers()
        last = await shop.leader()
        shop._config = limited(keys_max=10)
        await shop.stop(first)
        await shop._group.start(first.live)  # It does not become ready yet.
        with pytest.raises(Rejected, match="1 idempotency keys"):
            await client.receive({"MUG": 1}, idempotency_key="second")
        (found,) = about_limits(*await client.status())
        assert not found.good
        for server in (second, last):
            await shop.stop(server)
            await shop.start(server)
        await majority_heard(shop, keys_max=10)
        await client.receive({"MUG": 1}, idempotency_key="second")
        await shop.converged()
        replies = shop._statuses()
        assert [each.limit_use[0] for each in replies] == [("keys_max", 2, 10)] * 3
        assert not about_limits(*replies)


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_serve_applies_the_option(quick_program: tuple[str, str]) -> None:
    arguments = ("--limit", "locations_max=7", "--limit", "counts_max=inf")
    async with (
        ServerProcesses(1, arguments=arguments, program=quick_program) as shop,
        shop.client() as client,
    ):
        await client.put_location("shelf")
        (found,) = await client.status()
    assert found.limit_use == (("reservations_max", 0, 100_000), ("locations_max", 2, 7))


@pytest.mark.slow
def test_option_sets_every_limit_and_the_last_value_counts() -> None:
    names = [field.name for field in fields(Limits) if field.repr]
    words = [f"--limit={name}={value}" for value in (3, 7) for name in names]
    options = make_parser().parse_args([*SERVE, *words])
    assert with_limits(lan(), options).limits == Limits(**dict.fromkeys(names, 7))


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("key_max=5", "did you mean keys_max?"),
        ("=5", "see docs/reference/configuration.md"),
        ("keys_max", "expected keys_max=VALUE"),
        ("keys_max=0", "inf for no limit"),
        ("keys_max=-1", "from 1 upward"),
        ("keys_max=nan", "whole number"),
        ("page_rows=1.5", "whole number"),
        ("batch_commands=4096", "from 1 to 4095"),
        ("replay_window=inf", "from 1 to 65536"),
    ],
)
def test_option_explains_bad_input(distinv: CommandLine, text: str, said: str) -> None:
    done = distinv(*SERVE, "--limit", text)
    assert done.status == 2
    assert said in done.err
