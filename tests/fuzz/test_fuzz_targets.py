"""Tests of the fuzzer, including a short campaign against every target."""

import ast
import re
import tracemalloc
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, Union, get_args, get_origin, get_type_hints

import pytest
from attrs import evolve
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.sweeps import sweep

import distinv
from distinv.entry import HASH_BYTES, Ballot, Entry
from distinv.errors import ConfigError
from distinv.inventory.protocol.commands import Operation
from distinv.inventory.protocol.queries import Query
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.messages import Message, ReadIndexReply
from fuzz.fuzzer import __main__ as command
from fuzz.fuzzer import campaign
from fuzz.fuzzer.inputs.corpus import captured, sample_queries, work
from fuzz.fuzzer.registry import TARGETS, chosen
from fuzz.fuzzer.target import Fuzz
from fuzz.fuzzer.targets import files, inbox
from fuzz.fuzzer.targets.inbox import Outsider

LITTLE = settings(
    database=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)
NAMES = sorted(TARGETS)
STATEFUL = [name for name in NAMES if TARGETS[name].stateful]
DECODERS = [name for name in NAMES if not TARGETS[name].stateful and TARGETS[name].cost == 1]


def untrusted_functions() -> list[str]:
    """Return the package's `*_untrusted` functions, in the format of `Target.covers`."""
    root = Path(distinv.__file__).parent
    found: list[str] = []
    for path in sorted(root.rglob("*.py")):
        module = path.relative_to(root).with_suffix("")
        if module.parts[0] != "testing" and "_untrusted" in (text := path.read_text("utf-8")):
            tree = ast.parse(text)
            found += (".".join((*module.parts, name)) for name in _functions(tree, ()))
    return found


def _functions(node: ast.AST, within: tuple[str, ...]) -> Iterator[str]:
    for child in ast.iter_child_nodes(node):
        if isinstance(child, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
            if child.name.endswith("_untrusted"):
                yield ".".join((*within, child.name))
            yield from _functions(child, (*within, child.name))
        else:
            yield from _functions(child, within)


@pytest.mark.slow
def test_every_parser_of_untrusted_input_has_a_fuzz_target() -> None:
    functions = untrusted_functions()
    covered = {function for target in TARGETS.values() for function in target.covers}
    assert "wire.codec.decode_untrusted" in functions
    assert sorted(covered) == sorted(set(functions))


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("inputs", sweep([100, 600], default=1))
@pytest.mark.sampled
def test_short_campaign_finds_no_failure(name: str, inputs: int) -> None:
    count = max(1, inputs // TARGETS[name].cost)
    report = campaign.run_seed(name, inputs + 1, count)
    assert [failure.problem for failure in report.failures] == []
    assert report.inputs == count
    assert sum(report.outcomes.values()) == count


@pytest.mark.slow
@pytest.mark.parametrize("name", DECODERS)
@settings(LITTLE, max_examples=60)
@given(data=st.binary(max_size=300))
def test_decoder_survives_arbitrary_bytes(name: str, data: bytes) -> None:
    shared_fuzz(name).feed(data)


@pytest.mark.slow
@pytest.mark.parametrize("name", DECODERS)
@settings(LITTLE, max_examples=60)
@given(
    which=st.integers(0, 10_000),
    edits=st.lists(st.tuples(st.integers(0, 2_000), st.binary(max_size=9)), max_size=4),
    cut=st.integers(0, 50),
)
def test_decoder_survives_edited_examples(
    name: str, which: int, edits: list[tuple[int, bytes]], cut: int
) -> None:
    examples = examples_of(name)
    data = examples[which % len(examples)]
    for at, chunk in edits:
        at %= len(data) + 1
        data = data[:at] + chunk + data[at + len(chunk) :]
    shared_fuzz(name).feed(data[: len(data) - cut] if cut < len(data) else data)


@pytest.mark.slow
@pytest.mark.parametrize("name", STATEFUL)
@settings(LITTLE, max_examples=6)
@given(inputs=st.lists(st.binary(max_size=120), max_size=40))
def test_stateful_target_survives_arbitrary_bytes(name: str, inputs: list[bytes]) -> None:
    fuzz = TARGETS[name].make(1)
    for data in inputs:
        fuzz.feed(data)
    fuzz.check()


@cache
def shared_fuzz(name: str) -> Fuzz:
    return TARGETS[name].make(0)


@cache
def examples_of(name: str) -> list[bytes]:
    fuzz = TARGETS[name].make(9)
    return [fuzz.generate() for _ in range(50)]


# --- messages -----------------------------------------------------------------------------------

numbers = st.integers(0, 20) | st.integers(0, 2**63 - 1)
hashes = st.binary(min_size=HASH_BYTES, max_size=HASH_BYTES)
FIELDS: dict[Any, st.SearchStrategy[Any]] = {
    int: numbers,
    bool: st.booleans(),
    bytes: st.binary(max_size=40),
    str: st.text(max_size=20),
    tuple[str, int]: st.tuples(st.text(min_size=1, max_size=20), st.integers(1, 65_535)),
    tuple[int, int]: st.tuples(numbers, numbers),
    Ballot: st.builds(Ballot, numbers, numbers),
    Entry: st.builds(
        Entry,
        numbers,
        st.builds(Ballot, numbers, numbers),
        numbers,
        st.integers(0, 255),
        st.binary(max_size=40),
        hashes,
    ),
}


def values(owner: type, name: str, hint: Any) -> st.SearchStrategy[Any]:
    """Return a strategy for the values that a field may have on the wire."""
    if (owner, name) == (ReadIndexReply, "index"):
        return numbers | st.just(-1)
    if name in ("hash", "digest", "fingerprint", "key", "mark", "rejected") and hint is bytes:
        return hashes
    if hint in FIELDS:
        return FIELDS[hint]
    arguments = get_args(hint)
    if get_origin(hint) is Union:
        (inner,) = (each for each in arguments if each is not type(None))
        return st.none() | values(owner, name, inner)
    if get_origin(hint) is tuple:
        return st.lists(values(owner, name, arguments[0]), max_size=4).map(tuple)
    return whole(hint)


def whole(kind: type) -> st.SearchStrategy[Any]:
    fields = get_type_hints(kind).items()
    return st.tuples(*(values(kind, name, hint) for name, hint in fields)).map(
        lambda made: kind(*made)
    )


@pytest.mark.slow
@pytest.mark.parametrize("kind", get_args(Message), ids=lambda kind: str(kind.__name__))
@settings(LITTLE, max_examples=20)
@given(data=st.data())
def test_every_message_type_survives_a_round_trip(kind: type, data: st.DataObject) -> None:
    """The default test run covers one example of each type, in tests/wire/test_codec.py."""
    message = data.draw(whole(kind))
    assert decode_untrusted(encode(message)) == message


# --- the fuzzer itself --------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("name", ["links", "outsider", "insider", "client", "messages"])
def test_same_seed_gives_same_inputs_and_outcomes(name: str) -> None:
    first, second = TARGETS[name].make(3), TARGETS[name].make(3)
    for _ in range(200):
        data = first.generate()
        assert second.generate() == data
        assert first.feed(data) == second.feed(data)
    assert first.sizes() == second.sizes()


@pytest.mark.parametrize(
    ("role", "theme", "tables"),
    [
        ("leader", inbox._CLIENT_MESSAGES, {"sessions", "reads"}),
        ("leader", inbox._MEMBERSHIP_MESSAGES, {"admin requests", "wishes"}),
        ("follower", inbox._SNAPSHOT_MESSAGES, {"takers", "snapshot bytes"}),
    ],
)
@pytest.mark.slow
def test_fuzzed_messages_from_a_trusted_peer_change_the_server_state(
    role: str, theme: tuple[type, ...], tables: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Try seeds until each table has been used. The rarest needs about 1,000 inputs."""
    assert theme in inbox._THEMES
    monkeypatch.setattr(inbox, "_THEMES", (theme,))
    monkeypatch.setattr(inbox, "_ROLES", (role,))
    missing, outcomes = set(tables), Counter[str]()
    for seed in range(50):
        fuzz = inbox.Insider(seed)
        for _ in range(500):
            outcomes[fuzz.feed(fuzz.generate())] += 1
            missing -= {table for table, size in fuzz.sizes().items() if size}
        if not missing:
            break
    assert not missing
    assert outcomes["taken"] > outcomes["dropped"]


@pytest.mark.slow
def test_datagrams_without_the_cluster_key_do_not_increase_memory_use() -> None:
    fuzz = Outsider(4)
    inputs = [fuzz.generate() for _ in range(3_000)]
    for data in inputs[:1_000]:
        fuzz.feed(data)
    tracemalloc.start()
    try:
        before, _ = tracemalloc.get_traced_memory()
        for data in inputs[1_000:]:
            fuzz.feed(data)
        after, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert after - before < 1 << 20
    assert peak - before < 4 << 20


@pytest.mark.slow
def test_file_targets_enforce_cpu_and_memory_limits(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(files, "CPU_SECONDS", 0.05)
    with pytest.raises(AssertionError, match="CPU time"), files.limited():
        re.fullmatch(r"(a+)+b", "a" * 30)
    with pytest.raises(MemoryError), files.limited():
        bytes(2 * files.MEMORY_BYTES)


@pytest.mark.slow
def test_failure_report_includes_a_reproducer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def take(data: bytes) -> str:
        assert data[:1] != b"\x94", "an array of four"
        return "taken"

    def make(seed: int) -> Fuzz:
        fuzz = messages.make(seed)
        monkeypatch.setattr(fuzz, "feed", take)
        return fuzz

    messages = TARGETS["messages"]
    monkeypatch.setitem(TARGETS, "messages", evolve(messages, make=make))
    assert campaign.run(target="messages", datagrams=500, seed=3, directory=tmp_path) == 1
    output = capsys.readouterr().out
    assert "an array of four" in output
    assert "--target messages --seed 3 --datagrams" in output
    with pytest.raises(AssertionError, match="an array of four"):
        campaign.replay(tmp_path / "fuzz-messages-3.hex")


@pytest.mark.parametrize(
    ("content", "complaint"),
    [
        (b"zz", "fuzz.hex:1: expected a target and a seed, such as 'insider 512'"),
        (b"", "fuzz.hex:1: expected a target and a seed"),
        (b"messages", "fuzz.hex:1: expected a target and a seed"),
        (b"messages three\n", "fuzz.hex:1: expected a target and a seed"),
        (b"messages 3\n00\nzz\n", "fuzz.hex:3: expected a line of hex, or '-'"),
        (b"\xff\n", "is not a reproducer: expected lines of hex"),
        (None, "fuzz.hex: No such file or directory"),
    ],
)
def test_invalid_reproducer_is_a_usage_error(
    content: bytes | None, complaint: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "fuzz.hex"
    if content is not None:
        path.write_bytes(content)
    with pytest.raises(SystemExit, match="2"):
        command.main(["--replay", str(path)])
    assert complaint in capsys.readouterr().err.splitlines()[-1]


def test_atheris_requires_a_single_target(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        command.main(["--atheris"])
    assert "--atheris requires a single target: pass --target NAME" in capsys.readouterr().err


def test_replaying_a_directory_is_a_usage_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="2"):
        command.main(["--replay", str(tmp_path)])
    assert f"cannot read {tmp_path}: Is a directory" in capsys.readouterr().err


@pytest.mark.slow
def test_replay_runs_the_inputs_of_a_reproducer(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = campaign.Failure("messages", 3, 2, "", (b"", b"\x94")).write(tmp_path)
    assert command.main(["--replay", str(path)]) == 0
    assert capsys.readouterr().out == "messages, seed 3: 2 BadDatagram; no failure\n"


@pytest.mark.parametrize(
    ("option", "value", "least"),
    [
        *(("--datagrams", "0", 1), ("--datagrams", "x", 1), ("--jobs", "0", 1)),
        *(("--per-seed", "-1", 1), ("--seed", "-1", 0)),
    ],
)
def test_invalid_number_is_a_usage_error(
    option: str, value: str, least: int, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="2"):
        command.main([option, value])
    output = f"argument {option}: expected an integer of at least {least}, got {value!r}"
    assert output in capsys.readouterr().err


def test_campaign_is_split_into_seeds() -> None:
    (target,) = chosen("insider")
    shares = campaign.seeds_of(target, 7, 2 * target.per_seed + 5, 0)
    assert shares == [(7, target.per_seed), (8, target.per_seed), (9, 5)]
    with pytest.raises(ConfigError, match="choose from"):
        chosen("outsiders")


def test_corpus_covers_every_operation_and_query() -> None:
    made = {type(operation) for call in work() for operation in call.operations}
    assert made == set(get_args(Operation))
    assert {type(ask.query) for ask in sample_queries()} == set(get_args(Query))


@pytest.mark.slow
def test_corpus_covers_the_cluster_life_cycle() -> None:
    corpus = captured(True)
    kinds = {type(decode_untrusted(body)).__name__ for body in corpus.messages}
    assert kinds >= {"BootstrapOffer", "Promise", "Append", "Request", "Answer", "AppendMismatch"}
    assert kinds >= {
        "SnapshotNeeded",
        "SnapshotPull",
        "SnapshotPart",
        "AdminRequest",
        "TransferRequest",
        "Removed",
    }
    assert corpus.commands
    assert corpus.queries
    assert corpus.elections
