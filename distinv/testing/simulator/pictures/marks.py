"""Diagram annotations for faults, commits and server state changes."""

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from distinv.testing.simulator.pictures.recording import Recording, State

_OF_CLIENTS = re.compile("^client-|to client-")
"""Matches trace lines about client faults. The diagram leaves these out."""


class _Caption(NamedTuple):
    """The text and the tone of a mark."""

    text: str
    tone: str = ""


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
    """Yield a mark for each advance of the commit index that covers an entry in the diagram."""
    committed = 0
    for at_us, host, index in recording.commits:
        drawn = [new for new in range(committed + 1, index + 1) if new in entries]
        if any(entries[new] <= at_us for new in drawn):
            yield Mark(at_us, host, f"commits {index}", "commit")
        committed = index


def _changes(recording: Recording) -> Iterator[Mark]:
    """Yield the marks that describe how each server's state has changed."""
    suspicions = recording.suspicions()
    states: dict[str, State] = {}
    for change in recording.changes:
        before = states.get(change.host, State())
        states[change.host] = change.state
        suspects = (recording.names[change.host], change.at_us) in suspicions
        for text, tone in _describe_change(before, change.state, recording, suspects):
            yield Mark(change.at_us, change.host, text, tone)


def _describe_change(
    before: State, state: State, recording: Recording, suspects: bool
) -> Iterator[_Caption]:
    """Describe one change of a server's state. `suspects` says that it has just lost its leader."""
    if state.role == "down":
        if before.role != "down":
            yield _Caption("crashes", "down")
        return
    yield from _describe_faults(before, state)
    if suspects:
        yield _Caption(f"suspects {_name(recording, before.leader)}")
    if state.role != before.role:
        yield from _describe_new_role(before, state)
    if state.role == "follower" and state.leader and state.leader != before.leader:
        yield _Caption(f"follows {_name(recording, state.leader)}")


def _describe_faults(before: State, state: State) -> Iterator[_Caption]:
    """Describe the faults that have begun or ended for a running server."""
    if before.role == "down":
        yield _Caption("starts")
    elif state.role == "starting" and before.role != "starting":
        yield _Caption("crashes, restarts", "down")  # The recording did not see the server down.
    if state.is_cut_off != before.is_cut_off:
        yield _Caption("is partitioned", "down") if state.is_cut_off else _Caption("is reconnected")
    if state.is_paused != before.is_paused:
        yield _Caption("is paused", "down") if state.is_paused else _Caption("resumes")


def _describe_new_role(before: State, state: State) -> Iterator[_Caption]:
    """Describe a change of role, unless the mark "follows" says enough."""
    if state.role == "leader":
        yield _Caption(f"leads in term {state.term}", "leader")
    elif state.role == "candidate":
        yield _Caption("is a candidate", "candidate")
    elif before.role == "leader":
        yield _Caption("steps down")
    elif before.role == "candidate" and not state.leader:
        yield _Caption("gives up")
    elif before.role == "blank":
        yield _Caption("is a member")


def _name(recording: Recording, node: int) -> str:
    """Return the name of the server with this id, or "another" if it is unknown."""
    return recording.names.get(recording.owners.get(node, ""), "another")
