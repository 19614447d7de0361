"""The questions of an import, with answers that can be pasted into a shell."""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from distinv.files.questions import QUESTIONS_SHOWN, shown_answers
from distinv.files.text_options import as_text
from distinv.model import Question


def as_options(options: Mapping[str, Any]) -> str:
    """Spell keyword arguments of `import_file` as command-line options."""
    return " ".join([_option(name.replace("_", "-"), value) for name, value in as_text(options)])


def as_count_options(options: Mapping[str, Any]) -> str:
    """Spell the arguments for `distinv count import`, which cannot import other kinds."""
    command = "distinv import FILE " if "kind" in options else ""
    return command + as_options(options)


def _option(name: str, value: str | bool) -> str:
    if isinstance(value, bool):
        return f"--{name}" if value else f"--no-{name}"
    if (name, value) == ("on-error", "skip"):
        return "--skip-errors"
    if (name, value) == ("separator", "\t"):
        value = "tab"
    # A separate word that starts with a dash would be taken for another option.
    separator = "=" if value.startswith("-") else " "
    return f"--{name}{separator}{_quoted(value)}"


def _quoted(text: str) -> str:
    """Quote a word for the shell, escaping the characters that a terminal would not reproduce."""
    if text.isprintable() and "  " not in text:
        return shlex.quote(text)
    return f"$'{''.join(map(_escaped, text))}'"


def _escaped(char: str) -> str:
    """Return a character as it is written between `$'` and `'`: itself, or its bytes in octal."""
    if char.isprintable() and char not in " '\\!":
        return char
    return "".join([f"\\{byte:03o}" for byte in char.encode(errors="replace")])


def lines_of(questions: Sequence[Question], prefix: str) -> Iterator[str]:
    """Yield the cause of each question after `prefix`, and then one line for each answer."""
    for question in questions[:QUESTIONS_SHOWN]:
        yield prefix + question.text
        if not any(answer.options for answer in question.answers):
            continue
        answers = shown_answers(question)
        width = min(50, max([len(answer.label) for answer in answers], default=0))
        for answer in answers:
            yield f"  to {answer.label + ':':<{width + 1}} {answer.usage}"
        if len(question.answers) > len(answers):
            yield f"  … and {len(question.answers) - len(answers)} more answers (see --json)"
    if len(questions) > QUESTIONS_SHOWN:
        yield f"… and {len(questions) - QUESTIONS_SHOWN} more questions (see --json)"
