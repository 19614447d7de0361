"""A server works with any `Sequencer`, and never checks which implementation it has."""

import ast
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest
from support.core.core_harness import CoreCluster

import distinv
from distinv import config
from distinv.core import events
from distinv.core.sequencer import Sequencer, Startup
from distinv.entry import NodeId
from distinv.server.backend import LogBackend, consensus_backend
from distinv.server.context import Settings
from distinv.sharedlog.backend import shared_log_backend
from distinv.sharedlog.relay import LogSettings
from distinv.storage.memory import MemoryStorage
from distinv.testing.simulator.hostile import Silent
from distinv.wire.batch import OpenCommand

BACKENDS = {
    "consensus": consensus_backend(Settings("shop", "one", 3, "silent"), Silent, joins=0),
    "shared log": shared_log_backend(LogSettings("the log", lambda: ())),
}


def syntax_of(package: str) -> Iterator[tuple[str, ast.AST]]:
    """Yield every syntax node of a package, with its file and line."""
    paths = sorted((Path(distinv.__file__).parent / package).rglob("*.py"))
    assert paths
    for path in paths:
        for node in ast.walk(ast.parse(path.read_text("utf-8"))):
            yield f"{path.name}:{getattr(node, 'lineno', 0)}", node


def test_server_package_does_not_import_the_shared_log() -> None:
    imports = [
        (where, ast.unparse(node))
        for where, node in syntax_of("server")
        if isinstance(node, ast.Import | ast.ImportFrom)
    ]
    assert [where for where, text in imports if "sharedlog" in text] == []


@pytest.mark.parametrize("package", ["server", "runtime"])
def test_nothing_depends_on_the_class_of_the_sequencer(package: str) -> None:
    """No `isinstance`, comparison, `case` or union type names an implementation."""
    found = []
    for where, node in syntax_of(package):
        is_check = isinstance(node, ast.Call) and ast.unparse(node.func) == "isinstance"
        if is_check or isinstance(node, ast.Compare | ast.MatchClass | ast.BinOp):
            names = {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}
            if names & {"Node", "Replica", "Relay"}:
                found.append(where)
    assert found == []


@pytest.fixture(params=BACKENDS.values(), ids=BACKENDS.keys())
def blank(request: pytest.FixtureRequest) -> Iterator[Sequencer]:
    """The sequencer of a server that has just started with an empty disk."""
    backend: LogBackend = request.param
    preset, recovered = config.test(), MemoryStorage().recover()
    node = backend.make_node(
        Startup(NodeId(1), "one", "shop", recovered, 0, preset.timing, preset.limits, Random(1), 0)
    )
    yield node
    node.check()


def test_uninitialized_sequencer_knows_no_other_server(blank: Sequencer) -> None:
    assert (blank.serving, blank.leader, blank.hears_leader()) == (False, None, False)
    assert blank.other_voters() == ()
    assert not blank.announced(lambda server: None)
    assert not blank.announced_addresses()
    assert blank.name_of(NodeId(2)) == "0000000000000002"
    assert blank.time_us == 0


def test_only_a_sequencer_with_plugins_runs_an_election(blank: Sequencer) -> None:
    assert isinstance(blank.running_election(), Silent) == blank.uses_plugins


def test_sequencer_that_is_not_serving_rejects_requests(blank: Sequencer) -> None:
    commands = (OpenCommand(5, "till"),)
    (rejected,) = blank.step(events.Submit(commands), 1)
    assert isinstance(rejected, events.NotAppended)
    assert rejected.commands == commands
    (answer,) = blank.step(events.VoteChange(7, NodeId(2), votes=True), 1)
    assert isinstance(answer, events.AdminResult)
    assert (answer.request_id, answer.done) == (7, False)
    assert blank.step(events.AppendNoop(), 1) == []


def test_sequencer_is_identified_once_its_first_write_is_durable(blank: Sequencer) -> None:
    (write,) = [each for each in blank.step(events.EndTurn(), 1) if isinstance(each, events.Write)]
    assert not blank.identified
    blank.step(events.Persisted(write.write_id), 2)
    assert blank.identified


def test_leader_knows_the_time_in_an_idle_cluster() -> None:
    """A follower extrapolates from the last entry, which here is a no-op without a timestamp."""
    cluster = CoreCluster()
    leader = cluster.elect(1).node
    cluster.run(1_000)
    assert leader.time_us == leader.clock_us
    assert leader.log.last_time_us <= cluster[2].node.time_us < leader.time_us


def test_leader_has_no_log_service_and_may_change_cluster_settings() -> None:
    leader = CoreCluster().elect(1).node
    assert leader.log_status() is None
    assert Sequencer.holdouts(leader) == (), "the default, which a shared log uses"
    assert leader.may_change_settings
    assert leader.limits_agree(leader.other_voters()[:1])
    assert not leader.limits_agree([99]), "only voters count"
    assert Sequencer.protocol_confirmed.fget(leader), "the default"  # type: ignore[attr-defined]
