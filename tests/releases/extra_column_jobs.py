"""Seeded import jobs in nine languages, with columns and subheadings that leave the stock alone."""

import csv
import io
import tomllib
from copy import deepcopy
from pathlib import Path
from random import Random

from nightly_jobs import NIGHTS, OPENING, SKUS, Night

_WORDS = tomllib.loads(Path(__file__).with_name("job_headings.toml").read_text("utf-8"))
_LANGUAGES = ("en", "de", "fr", "es", "it", "nl", "pt", "pl", "sv")
_KINDS = ("set", "receive", "adjust", "orders", "count")
_STYLES = ("plain", "remember", "preview", "layout")


class ExtraColumnJob:
    """Any 45 consecutive seeds have each kind in each language, and any 180 in each style too."""

    def __init__(self, seed: int) -> None:
        self._random = random = Random(seed)
        self.seed = seed
        self.kind = _KINDS[seed % len(_KINDS)]
        self.style = _STYLES[seed % len(_STYLES)]
        self._language = seed % len(_LANGUAGES)
        self._read = {field: words[self._language] for field, words in _WORDS["read"].items()}
        suitable = [extra for extra in _WORDS["extra"] if self.kind in extra["kinds"]]
        self._extras = random.sample(suitable, random.randint(1, 3))
        self._night_of_last_extra = random.choice((0, 0, 2))
        self._has_subheadings = random.random() < 0.2
        self._has_extras_first = random.random() < 0.3
        self._stock = deepcopy(OPENING)
        self.nights = [self._night(number) for number in range(NIGHTS)]

    def __str__(self) -> str:
        headings = [extra["headings"][self._language] for extra in self._extras]
        language = _LANGUAGES[self._language]
        return f"job {self.seed}: {self.style}, {self.kind}, {language}, {headings}"

    def _night(self, number: int) -> Night:
        random = self._random
        extras = self._extras
        if number < self._night_of_last_extra:
            extras = extras[:-1]
        is_quiet = random.random() < 0.3
        skus = random.sample(SKUS, random.randint(2, 4))
        lines = [self._line(sku, number, extras, is_quiet=is_quiet) for sku in skus]
        arguments = ["night.csv", *self._options(number)]
        if "--dry-run" in arguments:
            self._stock = deepcopy(OPENING)
        if self.kind != "count":
            arguments += ["--kind", self.kind]
        return Night("night.csv", self._file(lines), arguments, deepcopy(self._stock))

    def _line(self, sku, night, extras, *, is_quiet) -> dict[str, object]:
        """Move the goods of one line, and return its cells by heading."""
        units = self._random.randint(2, 90)
        extra_cells = {}
        for extra in extras:
            heading = extra["headings"][self._language]
            extra_cells[heading] = self._value(extra["values"], units, is_quiet=is_quiet)
        if self.kind == "adjust":
            units *= self._random.choice((1, -1))

        line = {self._read["sku"]: sku}
        levels = self._stock["main"]
        if self.kind in ("set", "count"):
            levels[sku] = units
        elif self.kind == "orders":
            levels[sku] -= units
            line[self._read["order"]] = f"A{night}{self._random.randint(1000, 9999)}"
        else:
            levels[sku] += units
        amount = {self._read["stock" if self.kind == "set" else "quantity"]: units}
        if self._has_extras_first:
            return line | extra_cells | amount
        return line | amount | extra_cells

    def _value(self, sort, units, *, is_quiet) -> object:
        """Return an extra cell. On a quiet night, it gives no reason to look at its column."""
        if sort in _WORDS["texts"]:
            return "" if is_quiet else self._text(sort)
        choices = {
            "near": (units, units, units - 1, units + 2, units + 10),
            "small": (0, 1, 2, 3, ""),
            "large": range(100, 900),
            "pack": (1, 6, 12, 24),
        }[sort]
        return choices[0] if is_quiet else self._random.choice(choices)

    def _text(self, sort) -> str:
        return self._random.choice(_WORDS["texts"][sort][self._language].split("|"))

    def _file(self, lines) -> bytes:
        text = io.StringIO()
        writer = csv.DictWriter(text, [*lines[0]], delimiter=";")
        writer.writeheader()
        for number, line in enumerate(lines):
            if self._has_subheadings and number % 2 == 0:
                writer.writerow({self._read["sku"]: self._text("category")})
            writer.writerow(line)
        return text.getvalue().encode()

    def _options(self, night) -> list[str]:
        if self.style == "plain":
            return []
        if night == 0 and self.style == "remember":
            return ["--remember", "acme", "--map", f"{self._read['sku']}=sku"]
        if night == 0:
            return ["--remember", "acme", "--dry-run"]
        if self.style == "layout":
            return ["--layout", f"distinv/layouts/acme.{self.kind}.toml"]
        return ["--remember", "acme"]
