"""An import job that gives the right stock on release 0.3, 0.4 or 0.5 gives it today too.

It may need the answers that the manual's upgrade steps name: the time of an undated stock list,
and that an extra column or a subheading does not matter. Any other stop is a failure.

Set DISTINV_NIGHTLY_SEEDS=0:300 to run more jobs, and pass `-s` to see how many were right.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from attrs import frozen
from extra_column_jobs import ExtraColumnJob
from nightly_jobs import OPENING, Job
from released import LATER_RELEASES, RELEASES, extract

import distinv

UPGRADES = (
    ("today", "today", "today", "today"),
    ("0.3", "today", "today", "today"),
    ("0.4", "today", "today", "today"),
    ("0.5", "today", "today", "today"),
    ("0.6", "today", "today", "today"),
    ("0.7", "today", "today", "today"),
    ("0.8", "today", "today", "today"),
    ("0.9", "today", "today", "today"),
    ("0.10", "today", "today", "today"),
    ("1.0", "today", "today", "today"),
    ("1.1", "today", "today", "today"),
    ("0.3", "0.4", "today", "today"),
)
"""The version that runs each night."""
UPGRADE_ANSWERS = (
    "take the figures as true now",
    "ignore the column",
    "ignore these columns",
    "import these lines",
    "take the numbers as they are",
)
OFFERED_ANSWER = re.compile(rf"^  to (?:{'|'.join(UPGRADE_ANSWERS)}): +(.*)", re.MULTILINE)


@frozen
class Failure:
    version: str
    night: int
    is_silent: bool
    output: str


@pytest.fixture(scope="module")
def importers(tmp_path_factory):
    pytest.importorskip("xlsxwriter")
    pytest.importorskip("python_calamine")
    sources = {
        "0.3": extract(RELEASES[3], tmp_path_factory),
        "0.4": extract(RELEASES[4], tmp_path_factory),
        "0.5": extract(RELEASES[5], tmp_path_factory),
        "0.6": extract(RELEASES[6], tmp_path_factory),
        "0.7": extract(RELEASES[7], tmp_path_factory),
        "0.8": extract(RELEASES[8], tmp_path_factory),
        "0.9": extract(RELEASES[9], tmp_path_factory),
        "0.10": extract(LATER_RELEASES["0.10"], tmp_path_factory),
        "1.0": extract(LATER_RELEASES["1.0"], tmp_path_factory),
        "1.1": extract(LATER_RELEASES["1.1"], tmp_path_factory),
        "today": Path(distinv.__file__).parents[1],
    }
    with ExitStack() as stack:
        yield {version: stack.enter_context(start(source)) for version, source in sources.items()}


def start(source):
    return subprocess.Popen(
        [sys.executable, Path(__file__).with_name("any_release_importer.py")],
        env=os.environ | {"PYTHONPATH": str(source)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def run_night(importer, folder, arguments):
    request = {"folder": folder, "arguments": arguments, "opening": OPENING}
    print(json.dumps(request), file=importer.stdin, flush=True)
    return json.loads(importer.stdout.readline())


def first_failure(job, versions, importers, *, gives_answers=False) -> Failure | None:
    """Run a job in a new shop, until a night stops or leaves the wrong stock."""
    with TemporaryDirectory() as folder:
        for number, (night, version) in enumerate(zip(job.nights, versions, strict=True)):
            Path(folder, night.file_name).write_bytes(night.content)
            arguments = list(night.arguments)
            result = run_night(importers[version], folder, arguments)
            answered = set()
            while gives_answers and version == "today" and result["status"]:
                answers = set(OFFERED_ANSWER.findall(result["output"]))
                if "may be a correction of" in result["output"]:  # The nights are seconds apart.
                    answers.add("--document file=book")
                answers -= answered
                if not answers:
                    break
                answered |= answers
                arguments += shlex.split(" ".join(sorted(answers)))
                result = run_night(importers[version], folder, arguments)
            if result["status"] or result["stock"] != night.stock:
                return Failure(version, number, not result["status"], result["output"])
    return None


@pytest.mark.slow
@pytest.mark.parametrize(("make_job", "usual_seeds"), [(Job, "5:8"), (ExtraColumnJob, "32:42")])
def test_nightly_job_that_was_right_stays_right(importers, make_job, usual_seeds):
    seeds = range(*map(int, os.environ.get("DISTINV_NIGHTLY_SEEDS", usual_seeds).split(":")))
    counts = Counter()
    broken = []
    for job in map(make_job, seeds):
        right_on = []
        for release in "0.3", "0.4", "0.5", "0.6", "0.7", "0.8", "0.9", "0.10", "1.0", "1.1":
            if first_failure(job, [release] * len(job.nights), importers) is None:
                right_on.append(release)
        counts.update(right_on)
        counts["any release"] += bool(right_on)
        for versions in UPGRADES:
            # Release 0.3 saves too little for a job that needs a feature of 0.4.
            is_promised = "0.3" in right_on if versions[0] == "0.3" else bool(right_on)
            if not is_promised and versions[0] != "today":
                continue
            failure = first_failure(job, versions, importers, gives_answers=is_promised)
            if failure is None:
                counts[" ".join(versions)] += 1
                continue
            # A job that was never right may stop today, but must not book the wrong stock.
            if failure.version == "today" and (is_promised or failure.is_silent):
                broken.append(f"{job}, right on {right_on}, run by {versions}: {failure}")
    print(f"right, of {len(seeds)} jobs: {dict(counts)}")
    assert not broken, "\n".join(broken)
    assert counts["any release"] > len(seeds) // 2
