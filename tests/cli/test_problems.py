"""An error is one line that says what to type."""

from __future__ import annotations

from distinv.cli.problems import describe, exit_status
from distinv.errors import InvalidLocation, OutcomeUnknown


def test_an_unknown_outcome_names_the_command_that_tells() -> None:
    error = OutcomeUnknown(idempotency_key="order 77")
    problem = describe(error)
    assert problem["idempotency_key"] == "order 77"
    assert problem["message"] == (
        "The command may have been applied. Use `distinv resolve 'order 77'` to find out."
    )
    assert exit_status(error) == 3


def test_what_only_the_state_could_tell_is_a_refusal() -> None:
    """To ship from quarantine is not wrong usage: the same command may be right tomorrow."""
    assert exit_status(InvalidLocation("Nothing is sold from 'quarantine'.", seq=7)) == 1
    assert exit_status(InvalidLocation("A location is text.")) == 2
