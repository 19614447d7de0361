"""Every transcript still produces its recorded output, and its checks hold.

    pytest tests/transcripts --regenerate        rewrite the files; then review the diff

A transcript whose checks fail is not rewritten.
"""

import difflib
from pathlib import Path

import pytest
from core_scenario import CoreScenario
from player import CHECKS, play
from script import Command, ScriptError, perform

from distinv.entry import Ballot, EntryKind, NodeId, make_entry
from distinv.testing.simulator.injected_bugs import INJECTED_BUGS

B = NodeId(2)
HERE = Path(__file__).parent
TRANSCRIPTS = sorted(HERE.glob("*.txt"))

REQUIRED = (
    "bully-crash",
    "ring-crash",
    "duelling-nominators",
    "forfeit",
    "isolated-leader-late-write",
    "read-index-across-leaders",
    "lost-last-message",
    "retry-across-leaders",
    "one-way-partition",
    "transfer",
    "one-becomes-three",
    "swap-across-leaders",
)


@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_transcript_output_is_unchanged(path: Path, request: pytest.FixtureRequest) -> None:
    before, now = path.read_text("utf-8"), play(path)
    if request.config.getoption("--regenerate"):
        if now != before:
            path.write_text(now, "utf-8")
        return
    diff = difflib.unified_diff(
        before.splitlines(), now.splitlines(), path.name, f"{path.name} now", lineterm=""
    )
    details = "\n".join(diff)
    assert not details, (
        f"{details}\n\nIf this change is intended, run: pytest tests/transcripts --regenerate"
    )


def test_required_transcripts_exist() -> None:
    assert set(REQUIRED) <= {path.stem for path in TRANSCRIPTS}


@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_transcript_is_listed_in_the_documentation(path: Path) -> None:
    page = HERE / "README.md"
    assert f"`{path.stem}`" in page.read_text("utf-8")


@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_transcript_begins_with_its_pitfall_and_solution(path: Path) -> None:
    head = " ".join(path.read_text("utf-8").partition("\n> ")[0].split())
    assert "Pitfall: " in head
    assert "Solution: " in head


# --- injected bugs ----------------------------------------------------------------------------

NOTICED = {
    "minority-decides": "isolated-leader-late-write",
    "commit-before-sync": "durable-first",
    "truncate-matching": "matching-entries",
    "read-unconfirmed": "read-index-across-leaders",
    "promise-before-sync": "durable-first",
    "retry-applied-twice": "retry-across-leaders",
    "ballot-forgotten": "durable-first",
    "old-set-forgotten": "swap-across-leaders",
}
"""The transcript that fails under each bug injected into the core or the store."""


@pytest.mark.parametrize("bug", NOTICED)
def test_transcript_cannot_be_regenerated_with_an_injected_bug(bug: str) -> None:
    with INJECTED_BUGS[bug](), pytest.raises(ScriptError, match=r"\.txt:\d+: .*FAILED"):
        play(HERE / f"{NOTICED[bug]}.txt")


# --- invalid transcripts ----------------------------------------------------------------------

ENDINGS = {kind: "".join(f"> {check}\n" for check in checks) for kind, checks in CHECKS.items()}


def error_of(tmp_path: Path, text: str) -> str:
    path = tmp_path / "bad.txt"
    path.write_text(text, "utf-8")
    with pytest.raises(ScriptError) as problem:
        play(path)
    return str(problem.value)


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("> fly a", "unknown command 'fly': expected one of "),
        ("> crash", "usage: crash NAME"),
        ("> crash z", "there is no server z"),
        ("> crash 7", "invalid server '7'"),
        ("> tick soon", "invalid duration 'soon'"),
        ("> tick 5us", "whole milliseconds"),
        ('> submit a "apple', "No closing quotation"),
        ("> request a fly b", "unknown request 'fly'"),
        ("> propose b a", "b is not the leader"),
        ("> cut a <- b", "cut a -> b, or cut a <-> b"),
        ("> deliver a -> b", "nothing is held between a and b"),
        ("> check luck", "unknown command 'luck': expected one of "),
        ("> quietly", "unknown command ''"),
        (">", "a command must be"),
        ("> servers 3", "the servers already exist"),
    ],
)
def test_invalid_command_error_names_file_and_line(
    tmp_path: Path, line: str, complaint: str
) -> None:
    text = f"A story.\n\n> servers 3\n{line}\n{ENDINGS['servers']}"
    message = error_of(tmp_path, text)
    assert message.startswith("bad.txt:4: ")
    assert complaint in message


@pytest.mark.parametrize("text", ["", "Only a story.\n", "> tick 1ms\n", "> fly\n"])
def test_transcript_without_a_setup_command_is_an_error(tmp_path: Path, text: str) -> None:
    assert "the first command must be one of servers, shop, link" in error_of(tmp_path, text)


def test_transcript_without_its_final_checks_is_an_error(tmp_path: Path) -> None:
    message = error_of(tmp_path, "A story.\n> servers 3\n> check prefix\n")
    assert message.startswith("bad.txt:3: a transcript must end with '> check prefix', then ")


def test_failed_check_is_an_error_even_when_regenerating(tmp_path: Path) -> None:
    text = f'A story.\n> servers 3\n> check committed "apple -1"\n{ENDINGS["servers"]}'
    assert error_of(tmp_path, text).startswith("bad.txt:3: check committed")


# --- the checks themselves --------------------------------------------------------------------


def act(scenario: CoreScenario, text: str) -> tuple[str, ...]:
    return perform(scenario, Command("here:1", text, tuple(text.split())))


@pytest.fixture
def scenario() -> CoreScenario:
    scenario = CoreScenario()
    for text in ("servers 3", "elect a", "submit a apple", "tick 100ms"):
        act(scenario, text)
    return scenario


def test_checker_detects_two_leaders_in_the_same_ballot(scenario: CoreScenario) -> None:
    act(scenario, "check one-leader-per-ballot")
    leader = scenario.cluster[1]
    leader.boot += 1
    scenario.recorder.note_leader(leader)
    with pytest.raises(ScriptError, match=r"here:1: .*two leaders in 1\.a"):
        act(scenario, "check one-leader-per-ballot")


def test_diverged_logs_fail_the_prefix_check(scenario: CoreScenario) -> None:
    act(scenario, "check prefix")
    log = scenario.cluster[2].durable
    log[2] = make_entry(log[1].position, Ballot(9, B), 0, EntryKind.NOOP, b"")
    with pytest.raises(ScriptError, match="b has applied a different log"):
        act(scenario, "check prefix")
