"""Coverage-guided fuzzing of the same targets with atheris."""

import time
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any

from fuzz.fuzzer.campaign import counted
from fuzz.fuzzer.inputs.mutation import Mutator
from fuzz.fuzzer.registry import chosen
from fuzz.fuzzer.target import Fuzz, Target

EXAMPLES = 300
"""Number of inputs in the initial corpus."""


class Guided:
    """Feeds inputs from atheris to a target, and resets the target every `per_seed` inputs."""

    def __init__(self, target: Target, seed: int, inputs: int) -> None:
        self.fuzz: Fuzz = target.make(seed)
        self._target = target
        self._seed = seed
        self._left = inputs
        self._fed = 0
        self._outcomes: Counter[str] = Counter()
        self._slowest_us = 0

    def one_input(self, data: bytes) -> None:
        if self._fed and self._fed % self._target.per_seed == 0:
            self.fuzz.check()
            self.fuzz = self._target.make(self._seed)  # The same seed keeps ids valid.
        self._fed += 1
        start = time.perf_counter_ns()
        self._outcomes[self.fuzz.feed(data)] += 1
        self._slowest_us = max(self._slowest_us, (time.perf_counter_ns() - start) // 1_000)
        if self._fed == self._left:
            summary = f"{counted(self._outcomes)}; slowest {self._slowest_us:,} µs"
            print(f"{self._target.name}: {self._fed:,} inputs; {summary}", flush=True)


def run(atheris: Any, name: str, datagrams: int, seed: int, directory: Path) -> int:
    """Run `datagrams` inputs against one target. A failure saves its input and ends the process.

    Interesting inputs are kept in `directory`/corpus-NAME. This function does not return, because
    atheris exits the process. Raise ConfigError for an unknown target.
    """
    (target,) = chosen(name)
    guided = Guided(target, seed, datagrams)
    examples = [guided.fuzz.generate() for _ in range(EXAMPLES)]

    def mutate(data: bytes, size_max: int, number: int) -> bytes:
        """Mutate the input, half of the time as raw bytes and otherwise as MessagePack.

        In some targets, the MessagePack data follows one or two option bytes. A MessagePack
        mutation therefore starts at offset 0, 1 or 2.
        """
        if number % 2:
            return bytes(atheris.Mutate(data, size_max))
        mutator = Mutator(Random(number), examples)
        steering = number // 2 % 3
        return (data[:steering] + mutator.mutate_structure(data[steering:]))[:size_max]

    corpus = directory / f"corpus-{name}"
    corpus.mkdir(parents=True, exist_ok=True)
    for at, example in enumerate(examples):
        (corpus / f"example-{at}").write_bytes(example)
    arguments = [
        "fuzzing",
        f"-runs={datagrams}",
        f"-seed={seed + 1}",
        "-max_len=65535",
        "-timeout=20",
        "-rss_limit_mb=2048",
        f"-artifact_prefix={directory}/",
        str(corpus),
    ]
    atheris.Setup(arguments, guided.one_input, custom_mutator=mutate)
    atheris.Fuzz()
    return 0
