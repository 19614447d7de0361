"""Collect the options of a generated method, which passes them on to its builder.

A method has a parameter for each option, so that editors can show it. Only the options that are set
are passed on, because a builder is faster without any.

The builder validates the values. The parameters follow the order of `CommandOptions` and
`ReadOptions`, which tools/generate_methods.py checks.
"""

from typing import Any


def call_options(
    reason: object,
    reference: object,
    note: object,
    occurred_at: object,
    late: object,
    idempotency_key: object,
    timeout: object = None,
) -> Any:
    """Return the `CommandOptions` that are set. Only `hold` passes `timeout` on as an option."""
    given = {}
    if reason is not None:
        given["reason"] = reason
    if reference is not None:
        given["reference"] = reference
    if note is not None:
        given["note"] = note
    if occurred_at is not None:
        given["occurred_at"] = occurred_at
    if late is not None:
        given["late"] = late
    if idempotency_key is not None:
        given["idempotency_key"] = idempotency_key
    if timeout is not None:
        given["timeout"] = timeout
    return given


def query_options(read: object, min_seq: object, timeout: object) -> Any:
    """Return the `ReadOptions` that differ from their defaults."""
    given = {}
    if read != "linearizable":
        given["read"] = read
    if min_seq is not None:
        given["min_seq"] = min_seq
    if timeout is not None:
        given["timeout"] = timeout
    return given
