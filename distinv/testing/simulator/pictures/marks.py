"""Diagram annotations for faults, commits and server state changes."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from distinv.testing.simulator.pictures.recording import Change, Recording, State

_OF_CLIENTS = re.compile("^client-|to client-")
"""Matches trace lines about client faults. The diagram leaves these out."""


class Mark(NamedTuple):
    """An annotation on one server's timeline, or across all timelines if `host` is empty."""

    at_us: int
    host: str
    text: str
    tone: str = ""
    """Style of the mark: "leader", "candidate", "down", "commit", or empty for the default."""


def marks_of(recording: Recording, entries: Mapping[int, int]) -> list[Mark]:
    """Return all diagram annotations for a run, in time order.

    Commits are shown only for the log entries in `entries`, which maps each index to its send time.
    """
    found = [*_reasons(recording), *_changes(recording), *_commits(recording, entries)]
    return sorted(found, key=lambda mark: mark.at_us)


def _reasons(recording: Recording) -> Iterator[Mark]:
    """Yield a diagram annotation for each injected fault and each scripted action."""
    for line in recording.lines:
        if line.who in ("fault", "schedule") and not _OF_CLIENTS.search(line.text):
            yield Mark(line.at_us, "", line.text)
        elif line.who == "world" and line.text.startswith("heals "):
            healed = line.text.split()[1:]
            whom = "" if len(healed) == len(recording.names) else f" for {', '.join(healed)}"
            yield Mark(line.at_us, "", f"all faults end{whom}")


def _commits(recording: Recording, entries: Mapping[int, int]) -> Iterator[Mark]:
    before = 0
    for at_us, host, index in recording.commits:
        if any(entries.get(each, at_us + 1) <= at_us for each in range(before + 1, index + 1)):
            yield Mark(at_us, host, f"commits {index}", "commit")
        before = index


def _changes(recording: Recording) -> Iterator[Mark]:
    suspicions = recording.suspicions()
    states: dict[str, State] = {}
    for change in recording.changes:
        before = states.get(change.host, State())
        states[change.host] = change.state
        suspects = (recording.names[change.host], change.at_us) in suspicions
        for text, tone in _describe_change(before, change, recording, suspects):
            yield Mark(change.at_us, change.host, text, tone)


def _describe_change(
    before: State, change: Change, recording: Recording, suspects: bool
) -> Iterator[tuple[str, str]]:
    state = change.state
    if state.role == "down":
        if before.role != "down":
            yield "crashes", "down"
        return
    if before.role == "down":
        yield "starts", ""
    elif state.role == "starting" and before.role != "starting":
        yield "crashes, restarts", "down"
    if state.is_cut_off != before.is_cut_off:
        yield ("is partitioned", "down") if state.is_cut_off else ("is reconnected", "")
    if state.is_paused != before.is_paused:
        yield ("is paused", "down") if state.is_paused else ("resumes", "")
    if suspects:
        yield f"suspects {_name(recording, before.leader)}", ""
    if state.role != before.role:
        if state.role == "leader":
            yield f"leads in term {state.term}", "leader"
        elif state.role == "candidate":
            yield "is a candidate", "candidate"
        elif before.role == "leader":
            yield "steps down", ""
        elif before.role == "candidate" and not state.leader:
            yield "gives up", ""
        elif before.role == "blank":
            yield "is a member", ""
    if state.role == "follower" and state.leader not in (0, before.leader):
        yield f"follows {_name(recording, state.leader)}", ""


def _name(recording: Recording, node: int) -> str:
    return recording.names.get(recording.owners.get(node, ""), "another")
