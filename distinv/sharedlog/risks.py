"""Refuse to create a log on a service that can lose confirmed sales.

Invariant: the header of a log is written only if the service reports no `LossRisk`, or the URL
accepts the risk. A risk never stops a server on an existing log, which only reports it.
"""

from collections.abc import Sequence

from distinv.errors import ConfigError
from distinv.sharedlog.api import LossRisk, SharedLog

ACCEPT_OPTION = "accept_data_loss"
HOW_TO_ACCEPT = f"To accept the risk instead, add the option {ACCEPT_OPTION}=true to the log's URL"
_CHECKS_MAX = 3
"""A node that is slow to report its settings counts as a risk, so a refusal is checked again."""


def risks_among(warnings: Sequence[str]) -> list[str]:
    return [str(warning) for warning in warnings if isinstance(warning, LossRisk)]


async def check_safe_to_create(log: SharedLog, label: str, *, accepts_loss: bool) -> None:
    """Raise ConfigError if the service can lose records, or LogUnavailable if it is down."""
    if accepts_loss:
        return
    for _ in range(_CHECKS_MAX):
        risks = risks_among(await log.warnings())
        if not risks:
            return
    raise ConfigError(
        f"cannot create {label}, because it could lose confirmed sales: {'. '.join(risks)}. "
        f"{HOW_TO_ACCEPT}"
    )
