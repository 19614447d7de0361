"""The interface between fuzz targets and the campaign runner.

A *target* is one entry point for untrusted bytes. Given a seed, it creates a `Fuzz`, which
generates inputs and feeds them to the code under test. `feed` catches expected exceptions and
counts them as outcomes, so any exception that escapes is a failure.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from random import Random

from attrs import Factory, frozen

from fuzz.fuzzer.inputs.mutation import Mutator


class Fuzz(ABC):
    """One instance of a fuzz target. Its inputs depend only on its seed."""

    @abstractmethod
    def generate(self) -> bytes:
        """Return the next input."""

    @abstractmethod
    def feed(self, data: bytes) -> str:
        """Process one input, which need not come from `generate`, and return a short outcome label.

        Any exception is a failure.
        """

    def check(self) -> None:  # noqa: B027  # Stateless targets have nothing to check.
        """Assert that the code under test still works and is within its limits."""

    def sizes(self) -> dict[str, int]:
        """Return the current size of each table."""
        return {}


@frozen
class Target:
    """An entry point for untrusted bytes, and the settings for fuzzing it."""

    name: str
    about: str
    covers: tuple[str, ...]
    """The `*_untrusted` functions covered, as `module.Class.function` without the package name."""
    make: Callable[[int], Fuzz]
    per_seed: int = 50_000
    """Number of inputs per seed."""
    check_every: int = Factory(lambda self: self.per_seed, takes_self=True)
    stateful: bool = False
    """Whether the target is stateful, in which case a reproducer needs all earlier inputs."""
    cost: int = 1
    """Relative cost of one input. A run of all targets divides the number of inputs by it."""


class Decoding(Fuzz):
    """Feeds mutated examples to a function that keeps little or no state."""

    def __init__(
        self,
        seed: int,
        examples: Sequence[bytes],
        take: Callable[[bytes], None],
        allowed: type[Exception] | tuple[type[Exception], ...],
        *,
        packed: bool = True,
    ) -> None:
        """Prepare to fuzz the function `take`.

        `allowed` lists the exceptions that `take` may raise. Set `packed` if the examples are
        encoded as MessagePack.
        """
        self._mutator = Mutator(Random(seed), examples)
        self._examples = examples
        self._take = take
        self._allowed = allowed
        self._packed = packed

    def generate(self) -> bytes:
        mutator = self._mutator
        choice = mutator.below(20)
        if choice == 0:
            return mutator.noise()
        example = bytes(mutator.pick(self._examples))
        if choice == 1:
            return example
        return (
            mutator.mutate_structure(example)
            if self._packed and choice % 2
            else mutator.mutate_bytes(example)
        )

    def feed(self, data: bytes) -> str:
        try:
            self._take(data)
        except self._allowed as rejected:
            return type(rejected).__name__
        return "taken"
