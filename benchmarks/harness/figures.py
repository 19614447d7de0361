"""Summary statistics and their formatting."""

from collections.abc import Sequence
from itertools import pairwise
from statistics import median
from typing import TypeAlias

MEGABYTE = 1 << 20

Figures: TypeAlias = dict[str, float]
"""The median, min and max of a set of measurements."""


def summary(values: Sequence[float]) -> Figures:
    return {
        "median": round(median(values), 2),
        "min": round(min(values), 2),
        "max": round(max(values), 2),
    }


def show_figures(figures: Figures) -> str:
    digits = 0 if figures["median"] >= 100 else 1 if figures["median"] >= 10 else 2
    middle, low, high = (f"{figures[name]:,.{digits}f}" for name in ("median", "min", "max"))
    return f"{middle} ({low}-{high})"


def quantile(values: Sequence[float], part: float) -> float:
    """Return the given quantile, or 0 if there are no values."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(part * len(ordered)))] if ordered else 0.0


def longest_gap_ms(times_s: Sequence[float], begin: float, end: float) -> float:
    """Return the longest interval between `begin` and `end` that contains none of `times_s`."""
    inside = [begin, *(time for time in sorted(times_s) if begin <= time <= end), end]
    return 1_000 * max(later - earlier for earlier, later in pairwise(inside))
