"""Command line of the fuzzer; see "Fuzzing" in docs/extend/contributing.md."""

import argparse
import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from pathlib import Path

from distinv._util import platforms
from distinv.errors import ConfigError


def _at_least(least: int) -> Callable[[str], int]:
    def convert(text: str) -> int:
        try:
            number = int(text)
        except ValueError:
            number = least - 1
        if number < least:
            raise argparse.ArgumentTypeError(
                f"expected an integer of at least {least}, got {text!r}"
            )
        return number

    return convert


def make_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m fuzz.fuzzer",
        description="Fuzz every part of distinv that handles untrusted input.",
    )
    parser.add_argument(
        "--target", default="all", help="name of the target to fuzz, or 'all' (default: all)"
    )
    parser.add_argument("--list", action="store_true", help="list the targets and exit")
    parser.add_argument(
        "--datagrams",
        type=_at_least(1),
        default=10_000,
        help="number of inputs per target (default: %(default)s)",
    )
    parser.add_argument(
        "--seed", type=_at_least(0), default=0, help="first seed (default: %(default)s)"
    )
    parser.add_argument(
        "--per-seed",
        type=_at_least(1),
        default=0,
        help="number of inputs per seed (default: depends on the target)",
    )
    parser.add_argument(
        "--jobs", type=_at_least(1), default=1, help="number of processes (default: %(default)s)"
    )
    parser.add_argument(
        "--out",
        type=Path,
        default=Path("build", "fuzz"),
        help="directory for reproducers and for the corpus of atheris (default: %(default)s)",
    )
    parser.add_argument("--json", action="store_true", help="print one line of JSON per target")
    parser.add_argument(
        "--replay", type=Path, metavar="FILE", help="replay the inputs in a reproducer file"
    )
    parser.add_argument(
        "--atheris",
        action="store_true",
        help="use coverage-guided fuzzing with atheris; requires --target",
    )
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the fuzzer and return the exit status, 1 on failure. Usage errors raise SystemExit(2)."""
    parser = make_parser()
    options = parser.parse_args(arguments)
    try:
        platforms.require_posix("the fuzzer")
    except ConfigError as error:
        parser.error(str(error))
    if options.atheris:
        if options.target == "all":
            parser.error("--atheris requires a single target: pass --target NAME")
        return _guided(parser, options)

    from fuzz.fuzzer import campaign
    from fuzz.fuzzer.registry import TARGETS

    if options.list:
        for target in TARGETS.values():
            print(f"{target.name:<10} {target.about}")
        return 0
    try:
        if options.replay is not None:
            return campaign.replay(options.replay)
        return campaign.run(
            target=options.target,
            datagrams=options.datagrams,
            seed=options.seed,
            per_seed=options.per_seed,
            jobs=options.jobs,
            directory=options.out,
            as_json=options.json,
        )
    except ConfigError as error:
        parser.error(str(error))


def _guided(parser: argparse.ArgumentParser, options: argparse.Namespace) -> int:
    """Reimport the package with coverage instrumentation, and let atheris choose the inputs."""
    try:
        atheris = import_module("atheris")
    except ImportError:
        install = "pip install --ignore-requires-python -e '.[fuzz]'"
        print(f"atheris is not installed. With Python 3.14, run: {install}", file=sys.stderr)
        return 2
    for name in [name for name in sys.modules if name.split(".")[0] == "distinv"]:
        del sys.modules[name]
    with atheris.instrument_imports(include=["distinv"]):
        from distinv.errors import ConfigError
        from fuzz.fuzzer import guided
    try:
        return guided.run(atheris, options.target, options.datagrams, options.seed, options.out)
    except ConfigError as error:
        parser.error(str(error))


if __name__ == "__main__":
    sys.exit(main())
