"""The stages of the checks. `.ci/run` installs nox and runs them in this order."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import nox

ROOT = Path(__file__).parent
FOR_TESTS = ("-e", ".[test]", "pip")  # A test installs a plugin, and uv's environments lack pip.
DATA_LIBRARIES = ("pandas>=3.1.2", "polars>=2.2", "cattrs>=26.2.1", "orjson>=3.13")
"""Only slow tests need these."""
COVERING_TESTS = (
    *("core", "wire", "transcripts", "election", "multicast"),
    *("inventory", "operations", "undoing"),
)
"""The folders whose quick tests must cover the packages in pyproject.toml's `source_pkgs`."""
RANDOM_TESTS = (
    "core/test_random_faults.py",
    "core/membership/test_bootstrap_schedules.py",
    "undoing/test_undo_random_histories.py",
)
SEEDS = 20
FULL_SEEDS = 200

nox.options.default_venv_backend = "uv|venv"
nox.options.reuse_venv = "yes"
nox.options.stop_on_first_error = True


@nox.session(tags=["full"])
def lint(session: nox.Session) -> None:
    """Check lint, formatting and types."""
    session.install("-e", ".[lint]")
    session.run("tools/check", external=True)
    # The other environments have no mypy, so they skip these tests.
    session.run("pytest", "tests/test_public_names.py", "-k", "mypy")


@nox.session(tags=["full"])
def docs(session: nox.Session) -> None:
    """Build the manual. Warnings are errors."""
    session.install("-e", ".[docs]")
    session.run("sphinx-build", "-W", "--keep-going", "-q", "-E", "docs", session.create_tmp())


@nox.session(tags=["full"])
def coverage(session: nox.Session) -> None:
    """Check that the tests of the packages that decide the stock cover every branch."""
    session.install(*FOR_TESTS)
    paths = [f"tests/{name}" for name in COVERING_TESTS]
    # No branch may depend on the random tests, or on the commit's sample.
    ignored = [f"--ignore=tests/{name}" for name in RANDOM_TESTS]
    fixed_tests = ["-m", "not slow and not hypothesis", "--sample=all"]
    session.run("coverage", "run", "-m", "pytest", *fixed_tests, *paths, *ignored)
    session.run("coverage", "report", "--fail-under=100", "--skip-covered")


@nox.session(tags=["full"])
def readme(session: nox.Session) -> None:
    """Run the README's two commands in a fresh copy of the tree."""
    with TemporaryDirectory(prefix="distinv-readme-") as copy, session.chdir(copy):
        _copy_tree(Path(copy))
        for name in "demo", "test":
            command = _output(sys.executable, "tests/docs/readme.py", "README.md", name)
            # tests/releases takes the earlier releases from the repository's history.
            session.run("bash", "-c", command, env={"DISTINV_REPOSITORY": str(ROOT)}, external=True)


@nox.session
def slow(session: nox.Session) -> None:
    """Run the slow tests, with a sample of each sweep."""
    _run_with_programs(session, "-m", "slow")


@nox.session(name="every-case", default=False, tags=["full"])
def every_case(session: nox.Session) -> None:
    """Run every case of every test."""
    _run_with_programs(session, "--all")


@nox.session
def simulate(session: nox.Session) -> None:
    """Simulate clusters on a few seeds that follow from the commit."""
    _simulate(session, SEEDS)


@nox.session(name="simulate-more", default=False, tags=["full"])
def simulate_more(session: nox.Session) -> None:
    """Simulate clusters on ten times as many seeds."""
    _simulate(session, FULL_SEEDS)


@nox.session(default=False)
def affected(session: nox.Session) -> None:
    """Run the quick and costly tests that execute code which has changed since their last run."""
    session.install(*FOR_TESTS, "pytest-testmon>=2.4.2")
    # With the commit's sample, each commit would bring cases that testmon has not seen.
    options = ["--testmon-forceselect", "--costly", "--sample=affected", "-n", "auto"]
    no_tests = 5
    session.run("python", "-m", "pytest", *options, *session.posargs, success_codes=[0, no_tests])


@nox.session(default=False)
def mutate(session: nox.Session) -> None:
    """Print the mutants of the core and the stock rules that survive the quick tests."""
    session.install(*FOR_TESTS, "mutmut==3.10.0")  # Its operators are not public.
    session.run("pytest", "tests/test_mutation_runner.py")  # The other stages have no mutmut.
    session.run("python", "tools/mutate.py", *session.posargs)


def _run_with_programs(session: nox.Session, *options: str) -> None:
    session.install(*FOR_TESTS, *DATA_LIBRARIES, "-r", "examples/oscar_shop/requirements.txt")
    programs = session.cache_dir.absolute() / "programs"
    session.env["PATH"] = f"{os.environ['PATH']}:{programs}/usr/bin:{programs}/usr/sbin"
    session.env["DISTINV_NEEDS_HISTORY"] = "1"  # Otherwise, the tests of old releases can skip.
    session.run(".ci/install-programs", str(programs), external=True)
    options += ("-p", "no:faker", "-n", "auto", "--durations=20")
    session.run("python", "-m", "pytest", *options, *session.posargs)


def _simulate(session: nox.Session, count: int) -> None:
    session.install("-e", ".")
    first = int(_output("git", "rev-parse", "HEAD")[:10], 16) * FULL_SEEDS
    command = ["distinv", "simulate", "--seeds", f"{first}:{first + count}"]
    for settings in [], ["--set", "shared_log=True"]:
        session.run(*command, *settings)


def _copy_tree(target: Path) -> None:
    """Copy the files that git tracks or would track."""
    names = _output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    for name in names.split("\0"):
        if (ROOT / name).is_file():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, target / name)


def _output(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True).strip()
