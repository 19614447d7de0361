"""Choose between a layout's encoding and the one that a file shows."""

from pathlib import Path

from attrs import evolve, frozen

from distinv.errors import AnswerNeeded
from distinv.files.formats.encodings import Content, inspect_file, is_valid
from distinv.files.reading.rows.table import Table
from distinv.layout import Layout


@frozen
class Decoding:
    """A way to decode a file, which may be provisional."""

    content: Content
    doubt: AnswerNeeded | None = None
    roles: tuple[str, ...] = ()
    """The roles for which the doubt matters. If empty, it matters for all that are read."""

    def check(self, table: Table, layout: Layout) -> None:
        """Raise the doubt unless the values are ASCII, which all candidates decode alike."""
        if self.doubt is None:
            return
        for row in table.rows():
            values = [row.values.get(role) for role in self.roles or row.values]
            if not str(values).isascii():
                raise self.doubt
        table.layout = evolve(table.layout, encoding=layout.encoding)  # Nothing was learned.


def choose_decoding(path: Path, purpose: str, layout: Layout, given: str | None) -> Decoding:
    """Inspect a file in the `given` encoding, or else in the layout's, or else in its own."""
    saved = layout.encoding
    if given or saved is None or saved == "utf-8":
        return _provisional(path, purpose, given)
    if is_valid(path, "utf-8"):
        # A file that was saved again as UTF-8 would also pass for text in a legacy encoding.
        return _provisional(path, purpose, saved if is_valid(path, "ascii") else None)
    if layout.is_guess("encoding"):
        return _guess_again(path, purpose, saved)
    return _provisional(path, purpose, saved)


def _provisional(path: Path, purpose: str, encoding: str | None) -> Decoding:
    """Put off a question about the encoding, because it may concern only ignored columns."""
    try:
        return Decoding(inspect_file(path, purpose, encoding))
    except AnswerNeeded as doubt:
        answers = doubt.questions[0].answers
        if not answers:
            raise
        return Decoding(inspect_file(path, purpose, answers[0].options["encoding"]), doubt)


def _guess_again(path: Path, purpose: str, earlier: str) -> Decoding:
    """Use an earlier file's encoding, with a doubt if this file seems to have another."""
    try:
        return Decoding(inspect_file(path, purpose, None, usual=earlier))
    except AnswerNeeded as doubt:
        if not is_valid(path, earlier):
            return _provisional(path, purpose, None)
        # A few words are often misjudged, so the import stops only if stock could go astray.
        return Decoding(inspect_file(path, purpose, earlier), doubt, roles=("sku", "location"))
