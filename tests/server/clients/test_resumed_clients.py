"""A client that is resumed from a memory snapshot reuses its numbers for other commands."""

from pathlib import Path
from typing import Any

import pytest
from support.inventory.till_log import TillLog
from support.server.handler_harness import SERVING, TILL
from support.server.partial_context import partial_context

from distinv import calls
from distinv.config import Limits
from distinv.inventory.protocol.commands import decode_command_untrusted
from distinv.server.clients.forwarding import Forwarder
from distinv.server.clients.handler import ClientHandler
from distinv.wire.batch import SessionCommand
from distinv.wire.messages import Reply, Request, RequestNotAppended

MUG = calls.ship({"MUG": 1}).encode()
PLATE = calls.ship({"PLATE": 1}).encode()
CANCELLATION = b""
NUMBER = 2
ANSWERS = [(MUG, "result"), (CANCELLATION, "result"), (PLATE, "session_expired")]
"""The answer to each command under the number that has sold a mug."""


def stocked(path: Path | str = ":memory:", **options: Any) -> TillLog:
    log = TillLog(path, **options)
    log.stock(MUG=5, PLATE=5)
    return log


def handler_of(log: TillLog) -> ClientHandler:
    context = partial_context(
        machine=log.machine, check_command=decode_command_untrusted, limits=Limits(), view=SERVING
    )
    return ClientHandler(context)


def request(log: TillLog, command: bytes) -> Request:
    return Request(log.session, NUMBER, 1, NUMBER, command)


def kind_of(answer: object) -> str:
    assert isinstance(answer, Reply | RequestNotAppended)
    return "result" if isinstance(answer, Reply) else answer.reason


def answers(handler: ClientHandler) -> list[str]:
    return [kind_of(message) for _, message in handler.take_messages()]


@pytest.mark.parametrize(("command", "answer"), ANSWERS)
def test_stored_result_answers_only_its_command(
    command: bytes, answer: str, tmp_path: Path
) -> None:
    with stocked(tmp_path / "store") as log:
        log.append(log.numbered(MUG))
        log.reopen()
        handler = handler_of(log)
        handler.on_request(TILL, request(log, command))
        assert answers(handler) == [answer]


@pytest.mark.parametrize("by_snapshot", [False, True])
@pytest.mark.parametrize(("command", "answer"), ANSWERS)
def test_result_of_a_command_in_flight_answers_only_that_command(
    command: bytes, answer: str, by_snapshot: bool
) -> None:
    with stocked() as log:
        handler = handler_of(log)
        handler.on_request(TILL, request(log, MUG))
        handler.on_request(TILL, request(log, command))
        applied = log.append(*handler.take_submissions())
        if by_snapshot:
            handler.on_installed()
        else:
            handler.on_applied(applied)
        assert answers(handler) == [answer]


@pytest.mark.parametrize(("command", "answer"), ANSWERS)
def test_follower_checks_the_result_of_a_duplicate_in_the_log(command: bytes, answer: str) -> None:
    with stocked() as log:
        log.append(log.numbered(MUG))
        forwarder = Forwarder(Limits())
        forwarder.pass_on(TILL, request(log, command))
        (duplicate,) = log.append(SessionCommand(log.session, NUMBER, NUMBER, command))
        decided = forwarder.decided(duplicate)
        assert decided is not None
        assert kind_of(decided[1]) == answer


def test_discarded_result_ends_the_session_only_after_the_client_has_given_up() -> None:
    with stocked() as log:
        log.append(log.numbered(MUG))
        log.append(SessionCommand(log.session, NUMBER + 1, NUMBER + 1, MUG))
        handler = handler_of(log)
        handler.on_request(TILL, request(log, MUG))
        assert answers(handler) == []
        handler.on_request(TILL, request(log, CANCELLATION))
        assert answers(handler) == ["session_expired"]


def test_protocol_9_keeps_no_hash() -> None:
    with stocked(protocol=9) as log:
        log.append(log.numbered(MUG))
        assert log.machine.command_hash(log.session, NUMBER) is None
