"""Diagrams show what happened in a simulated run, and recording does not change the run."""

import re
from functools import cache
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from small_plans import MS, calm_plan
from support.sweeps import sweep

from distinv.cli.main import main
from distinv.election.bully import Bully
from distinv.errors import ConfigError
from distinv.testing.simulator.faults.kinds import Crash, Cut, Fault, Pause
from distinv.testing.simulator.pictures import diagram
from distinv.testing.simulator.pictures.diagram import Picture, draw
from distinv.testing.simulator.pictures.recording import Recording, Window
from distinv.testing.simulator.plan import Plan
from distinv.testing.simulator.schedules import SCHEDULES
from distinv.testing.simulator.simulation import simulate

SVG = "{http://www.w3.org/2000/svg}"


def plan_with(*faults: Fault, **changes: object) -> Plan:
    return calm_plan(*faults, duration_us=1_500 * MS, **changes)


@cache
def record(plan: Plan) -> Recording:
    recording = Recording()
    assert simulate(8, plan=plan, recording=recording).failure == ""
    return recording


def picture_of(recording: Recording, window: Window | None = None) -> Picture:
    return draw(recording, "a run", window, failed=False)


def text_of(picture: Picture, tag: str) -> list[str]:
    return [element.text or "" for element in ET.fromstring(picture.svg).iter(SVG + tag)]


@pytest.fixture(scope="module")
def crash() -> Recording:
    return record(plan_with(Crash(700 * MS, "leader", 300 * MS)))


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep([5, 9], default=1))
def test_recording_does_not_change_a_run(seed: int) -> None:
    assert simulate(seed, recording=Recording()) == simulate(seed)


@pytest.mark.slow
def test_recording_does_not_change_a_schedule() -> None:
    schedule = SCHEDULES["promise-and-restart"]
    recorded = simulate(7, schedule=schedule, recording=Recording())
    assert recorded == simulate(7, schedule=schedule)


@pytest.mark.slow
def test_diagram_describes_a_leader_failover(crash: Recording) -> None:
    (description,) = text_of(picture_of(crash), "desc")
    lost = re.search(r"(server-\d) crashes\.", description)
    assert lost is not None
    after = description[lost.end() :]
    assert re.search(
        rf"(server-\d) suspects {lost[1]}\..*? (server-\d) is a candidate\..*?"
        rf" \2 leads in term 2\..*? \2 commits \d+\..*? {lost[1]} starts\.",
        after,
    )


@pytest.mark.slow
def test_diagram_shows_messages_to_a_crashed_server_as_lost(crash: Recording) -> None:
    tips = text_of(picture_of(crash), "title")
    assert any(re.fullmatch(r"server-\d to server-\d: .*; sent .* s, lost", tip) for tip in tips)
    assert any(re.search(r"last heartbeat; sent .*, arrives .* ms later$", tip) for tip in tips)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("election", "words"),
    [("bully", {"ELECTION", "ANSWER", "COORDINATOR"}), ("ring", {"ELECTION", "ELECTED"})],
)
def test_diagram_uses_the_standard_names_of_election_messages(
    election: str, words: set[str]
) -> None:
    faults = (Crash(700 * MS, "leader", 300 * MS),)
    tips = " ".join(text_of(picture_of(record(plan_with(*faults, election=election))), "title"))
    assert words <= {*re.findall(r"[A-Z]{6,}", tips)}


@pytest.mark.slow
def test_diagram_asks_the_election_plugin_for_the_names_of_its_messages(
    crash: Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Bully, "describe_message", lambda *_: "<PING>")
    assert any(": <PING>;" in tip for tip in text_of(picture_of(crash), "title"))
    monkeypatch.delattr(Bully, "describe_message")
    assert any(": bully;" in tip for tip in text_of(picture_of(crash), "title"))


@pytest.mark.slow
@pytest.mark.parametrize("multicast", ["fanout", "group"])
def test_diagram_decodes_encrypted_messages_for_each_multicast(multicast: str) -> None:
    recording = record(calm_plan(sealed=True, multicast=multicast, duration_us=700 * MS))
    tips = " ".join(text_of(picture_of(recording), "title"))
    assert re.search(r"entry \d+;", tips)
    assert re.search(r"ack \d+;", tips)


@pytest.mark.slow
def test_diagram_marks_partitioned_and_paused_servers() -> None:
    cut = Cut(700 * MS, ("server-0", "server-1"), one_way=False, for_us=200 * MS)
    recording = record(plan_with(cut, Pause(1_100 * MS, "server-4", 100 * MS), servers=5))
    (description,) = text_of(picture_of(recording, Window(650 * MS, 1_400 * MS)), "desc")
    assert "server-0, server-1 partitioned from the rest for 200 ms." in description
    marks = re.findall(
        r"(server-\d) (is partitioned|is reconnected|is paused|resumes)\.", description
    )
    assert marks == [
        ("server-0", "is partitioned"),
        ("server-1", "is partitioned"),
        ("server-0", "is reconnected"),
        ("server-1", "is reconnected"),
        ("server-4", "is paused"),
        ("server-4", "resumes"),
    ]


@pytest.mark.slow
def test_diagram_is_plain_svg_with_escaped_text(crash: Recording) -> None:
    title = "<script>alert(1)</script> & \x1b[31m"
    picture = draw(crash, title, None, failed=False)
    root = ET.fromstring(picture.svg)
    assert {element.tag.removeprefix(SVG) for element in root.iter()} == {
        *("svg", "title", "desc", "g", "rect", "line", "polygon", "text")
    }
    assert root[0].text == title.replace("\x1b", "\N{REPLACEMENT CHARACTER}")
    assert not re.search(r"href|url\(|style=| on\w+=", picture.svg)


@pytest.mark.slow
def test_diagram_lines_stay_within_the_canvas(crash: Recording) -> None:
    root = ET.fromstring(picture_of(crash).svg)
    width, height = float(root.get("width", 0)), float(root.get("height", 0))
    for line in root.iter(SVG + "line"):
        assert all(0 <= float(line.get(x, -1)) <= width for x in ("x1", "x2"))
        assert all(0 <= float(line.get(y, -1)) <= height for y in ("y1", "y2"))


def test_diagram_arrows_point_downwards(crash: Recording) -> None:
    root = ET.fromstring(picture_of(crash).svg)
    arrows = [group for group in root.iter(SVG + "g") if group.find(SVG + "title") is not None]
    assert arrows
    for arrow in arrows:
        line = arrow.find(SVG + "line")
        assert line is not None
        assert float(line.get("y1", 0)) < float(line.get("y2", 0))


def test_diagram_of_a_busy_run_shows_only_the_failover(
    crash: Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(diagram, "DEFAULT_ITEMS_MAX", 20)
    picture = picture_of(crash)
    assert picture.arrows <= 20
    (description,) = text_of(picture, "desc")
    assert "crashes" in description, "the diagram should show the leader's crash"


def test_diagram_of_a_failed_run_shows_its_end(
    crash: Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(diagram, "DEFAULT_ITEMS_MAX", 20)
    assert draw(crash, "", None, failed=True).window.until_us == crash.ended_us


@pytest.mark.slow
def test_diagram_rejects_an_overfull_or_empty_window(
    crash: Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(diagram, "ARROWS_MAX", 10)
    with pytest.raises(ConfigError, match=r"choose a shorter window") as raised:
        picture_of(crash, Window(0, 10_000 * MS))
    advised = re.search(r"--window 0:([\d.]+)$", str(raised.value))
    assert advised is not None
    assert 0 < picture_of(crash, Window(0, round(float(advised[1]) * 1e6))).arrows <= 10
    with pytest.raises(ConfigError, match="choose an earlier window"):
        picture_of(crash, Window(60_000 * MS, 61_000 * MS))


# --- command line ---------------------------------------------------------------------------------


@pytest.mark.slow
def test_diagram_option_writes_the_file_and_reports_the_window(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "run.svg"
    assert main(["simulate", "--seed", "5"]) == 0
    plain = capsys.readouterr().out
    assert main(["simulate", "--seed", "5", "--diagram", str(file), "--window", "0.1:0.3"]) == 0
    printed = capsys.readouterr().out
    assert printed.startswith(plain + f"wrote {file}, which shows ")
    assert printed.endswith(" messages in the time window 0.100 to 0.300 s\n")
    assert ET.fromstring(file.read_text("utf-8"))[0].text == "Seed 5: 3 servers, election ring"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "text"),
    [
        (("--seed", "5", "--window", "1:2"), "requires --diagram"),
        (("--seeds", "0:2", "--diagram", "run.svg"), "require a single seed"),
        (("--seed", "5", "--diagram", "missing/run.svg"), "cannot write"),
        (("--seed", "5", "--diagram", "run.svg", "--window", "2:1"), "less than TO"),
        (("--seed", "5", "--diagram", "run.svg", "--window", "nan:1"), "such as 2.5:4"),
        (("--seed", "5", "--diagram", "run.svg", "--window", "4"), "such as 2.5:4"),
    ],
)
def test_invalid_diagram_options_are_usage_errors(
    options: tuple[str, ...],
    text: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path)
    try:
        status = main(["simulate", *options])
    except SystemExit as end:
        status = int(end.code or 0)
    assert status == 2
    assert text in capsys.readouterr().err
