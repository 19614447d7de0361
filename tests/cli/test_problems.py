"""Error messages and exit statuses of the CLI."""

from distinv.cli.problems import describe, exit_status
from distinv.errors import InvalidLocation, OutcomeUnknown


def test_unknown_outcome_has_its_own_exit_status() -> None:
    error = OutcomeUnknown(idempotency_key="order 77")
    problem = describe(error)
    assert problem["idempotency_key"] == "order 77"
    assert problem["message"] == "The command may have been applied."
    assert exit_status(error) == 4


def test_exit_status_is_1_if_the_request_could_be_valid_later() -> None:
    """Shipping from quarantine is not a usage error, since the command may be valid later."""
    assert exit_status(InvalidLocation("Nothing is sold from 'quarantine'.", seq=7)) == 1
    assert exit_status(InvalidLocation("A location is text.")) == 2
