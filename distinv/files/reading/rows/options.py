"""Check the options of an import, and let them override a layout."""

from collections.abc import Mapping, Sequence
from typing import Any, get_args

from attrs import evolve

from distinv._util.messages import Message, join_messages
from distinv._util.setting_checks import checked_flag
from distinv.api.arguments import time_us_of
from distinv.errors import InvalidRequest
from distinv.files.formats.cells import check_separator
from distinv.files.reading.rows.columns import (
    SEVERAL,
    Wanted,
    numbered_labels,
    positions_of,
)
from distinv.files.reading.rows.date_choices import check_times
from distinv.files.reading.rows.spans import ASK, NOW, answered_span
from distinv.import_options import (
    DETECTED_OPTIONS,
    FLAGS,
    RECORD_OF_NOTE,
    TYPES,
    ImportOptions,
    choices_of,
)
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.layout import IGNORE, Layout
from distinv.model import StatusMeaning

_SHARED_ROLES = frozenset((*SEVERAL, "variant", "lot", "direction"))
"""The roles that a column keeps when an option gives them to another column too."""
_SOURCE_CHARS = 60


def with_checked_flags(options: ImportOptions) -> ImportOptions:
    """Return the options with each flag as a bool, even if it is text. Raises InvalidRequest."""
    flags: dict[str, Any] = {"guess": checked_flag("guess", options.guess, InvalidRequest)}
    for name in FLAGS:
        if getattr(options, name) is not None:
            flags[name] = checked_flag(name, getattr(options, name), InvalidRequest)
    return evolve(options, **flags)


def check_options(options: ImportOptions) -> None:
    """Raise InvalidRequest if an option has an invalid value."""
    if options.decimal not in (None, ".", ","):  # These choices are illegible without quotes.
        raise InvalidRequest(
            Message("decimal must be '.' or ',', not {value!r:.60}", value=options.decimal)
        )
    for name, annotation in TYPES.items():
        value = getattr(options, name)
        choices = choices_of(annotation)
        if choices and value is not None and value not in choices:
            raise InvalidRequest(
                Message(
                    "{name} must be {choices}, not {value!r:.60}",
                    name=name,
                    choices=join_messages(Message(" or "), choices),
                    value=value,
                )
            )
    check_separator(options.separator)
    check_scale(options.new_item_scale)
    check_source(options.source)
    if not isinstance(options.file_name, str | None):
        raise InvalidRequest(Message("file_name must be a string"))
    if not isinstance(options.against, str | None) or options.against == "":
        raise InvalidRequest(Message("against must be a reference, 'none' or 'auto'"))
    if options.documents is not None:
        _check_documents(options.documents)
    if options.statuses is not None:
        _check_statuses(options.statuses)
    if options.unlisted_items is not None:
        _check_unlisted_items(options.unlisted_items)
    if options.times is not None:
        check_times(options.times)
    if options.occurred_at not in (None, NOW, ASK):
        time_us_of(options.occurred_at)  # This rejects anything but a zoned time.
    for text in _texts_of("moved", options.moved):
        answered_span(text)
    _texts_of("list_times", options.list_times)
    if not set(_texts_of("came_back", options.came_back)) <= {"yes", "no", "booked"}:
        raise InvalidRequest(Message("came_back must map each order to yes, no or booked"))


def _texts_of(name: str, answers: object) -> list[str]:
    """Return the values of an option that maps texts to texts. Raises InvalidRequest."""
    if answers is None:
        return []
    if isinstance(answers, Mapping) and all(isinstance(text, str) for text in answers.values()):
        return list(answers.values())
    raise InvalidRequest(Message("{name} must be a mapping with texts as values", name=name))


def check_scale(scale: int | None) -> None:
    """Raise InvalidRequest for an invalid `new_item_scale`."""
    if scale is not None and (type(scale) is not int or not 0 <= scale <= LIMITS.scale_max):
        raise InvalidRequest(
            Message(
                "new_item_scale must be a whole number from 0 to {limit}", limit=LIMITS.scale_max
            )
        )


def check_source(source: str | None) -> None:
    """Raise InvalidRequest for a name that does not fit into a reference."""
    if source is not None and not is_text(source, _SOURCE_CHARS, 0):
        raise InvalidRequest(
            Message("source must be a string of at most {limit} characters", limit=_SOURCE_CHARS)
        )


def _check_documents(documents: object) -> None:
    choices = choices_of(TYPES["repeated_file"])
    if not isinstance(documents, Mapping) or not all(
        str(choice).partition(" ")[0] in choices
        or (str(name).startswith(RECORD_OF_NOTE) and isinstance(choice, str))
        for name, choice in documents.items()
    ):
        raise InvalidRequest(Message("documents must map each name to book, skip or replace"))


def _check_unlisted_items(skus: object) -> None:
    if not isinstance(skus, list | tuple) or not all(isinstance(sku, str) for sku in skus):
        raise InvalidRequest(Message("unlisted_items must be a list of SKUs"))


def _check_statuses(statuses: object) -> None:
    """Raise InvalidRequest unless the option maps words to valid meanings."""
    valid = get_args(StatusMeaning)
    meanings = join_messages(Message(" or "), valid)
    if not isinstance(statuses, Mapping):
        raise InvalidRequest(
            Message("statuses must map each status to {meanings}", meanings=meanings)
        )
    for status, meaning in statuses.items():
        if not isinstance(status, str) or meaning not in valid:
            raise InvalidRequest(
                Message(
                    "the status {status!r:.60} must mean {meanings}, not {meaning!r:.60}",
                    status=status,
                    meanings=meanings,
                    meaning=meaning,
                )
            )


def wanted_with(wanted: Wanted, options: ImportOptions) -> Wanted:
    """Return the columns of an import, with an optional reference if sales need no numbers."""
    if wanted.subject != "orders" or not options.unnumbered_sales:
        return wanted
    needed = tuple([role for role in wanted.needed if role != "reference"])
    return evolve(wanted, needed=needed, allowed=("reference", *wanted.allowed))


def with_answers(words: Mapping[str, str], given: Mapping[str, str] | None) -> dict[str, str]:
    """Return the meanings of statuses. The `given` ones replace others in any letter case.

    Words are looked up without their case, so a saved `Paid` would compete with an answer `paid`.
    """
    answers = dict(given or {})
    answered = {word.strip().casefold() for word in answers}
    kept = {word: meaning for word, meaning in words.items() if word.casefold() not in answered}
    return kept | answers


def overridden(layout: Layout, options: ImportOptions, amount: str) -> Layout:
    """Return the layout with the roles and meanings that the options give.

    `amount` is the role of the quantity. Once a column has it, the lines are no longer scans.
    """
    given = options.columns or {}
    if isinstance(given, Sequence):  # A list of roles describes a file without headings.
        given = dict(zip(numbered_labels(len(given)), given, strict=True))
        layout = evolve(layout, heading_row=0, columns={})
    roles = _reassigned(layout.columns, given)
    has_quantities = any(role.startswith(amount) for role in roles.values())
    layout = evolve(
        layout,
        columns=roles,
        statuses=with_answers(layout.statuses, options.statuses),
        times=with_answers(layout.times, options.times),
        repeated_lines=options.repeated_lines or layout.repeated_lines,
        scans=layout.scans and not has_quantities,
    )
    return layout.with_decisions(_entries_given(layout, options))


def with_origins(layout: Layout, options: ImportOptions, given: Layout | None) -> Layout:
    """Record which entries of the layout that an import used were decided, and which guessed.

    A later file is checked against the guesses, but a decision is never asked about again. `given`
    is the layout that was passed to the import. If a person wrote it, its entries are decisions. If
    an import saved it without their origins, these stay unknown.
    """
    if given is not None:  # The options then hold all of its statuses, even the guessed ones.
        options = evolve(options, statuses=None, repeated_lines=None)
    answered = _entries_given(layout, options)
    earlier = given.entries() if given else {}
    decided = []
    guessed = {}
    for entry, value in layout.entries().items():
        if entry in answered:
            decided.append(entry)
        elif given is None or earlier.get(entry) != value or given.is_guess(entry):
            guessed[entry] = value
        elif given.is_decision(entry) or given.format is None:  # Imports always save a format.
            decided.append(entry)
    return evolve(layout, decided=tuple(sorted(decided)), guessed=guessed)


def _entries_given(layout: Layout, options: ImportOptions) -> set[str]:
    """Return the names of the layout's entries that the options set.

    Options come from a person, so these entries count as decisions and are not questioned later.
    """
    entries = {name for name in DETECTED_OPTIONS if getattr(options, name) is not None}
    entries |= {f"statuses.{word}" for word in options.statuses or ()}
    labels = list(layout.columns)
    if isinstance(options.columns, Sequence):  # A list covers every column.
        entries.add("scans")
    else:
        positions = positions_of(options.columns or (), labels)
        labels = [labels[position] for position in positions.values()]
    return entries | {f"columns.{label}" for label in labels}


def _reassigned(saved: Mapping[str, str], given: Mapping[str, str]) -> dict[str, str]:
    """Return the role of each heading. A column whose role is given to another is ignored.

    If the user maps `Counted` to the stock, the saved `Stock` would otherwise still be read first.
    """
    taken = set(given.values()) - _SHARED_ROLES
    roles = {label: IGNORE if role in taken else role for label, role in saved.items()}
    labels = list(saved)
    positions = positions_of(given, labels)
    for label, role in given.items():
        saved_spelling = labels[positions[label]] if label in positions else label
        if role in taken and list(given.values()).count(role) > 1:
            roles.pop(saved_spelling, None)  # The given order says which column is preferred.
        roles[saved_spelling] = role
    return {label: role or IGNORE for label, role in roles.items()}
