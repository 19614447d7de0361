"""Read the commands that a page of the history reverses, without a round trip for each."""

from itertools import islice

from distinv.api.backend import WINDOW, Backend
from distinv.api.history.commands import PastCommand
from distinv.api.history.reading import read_command, reading_cost

_LINES_UNDER_WAY = 2_000
"""Large commands get a smaller window, so that their replies fit a slow line."""
_GROWTH = 4


class Originals:
    """Reads ahead in a window that grows with use, because most pages need few originals."""

    def __init__(self, backend: Backend, page: list[PastCommand]) -> None:
        self._backend = backend
        self._page = {command.seq: command for command in page}
        reversed_seqs = [effect.reverses for command in page for effect in command.effects]
        self._expected = list(dict.fromkeys(filter(None, reversed_seqs)))
        self._ahead: dict[int, PastCommand | None] = {}
        self._window = 1

    async def read(self, seq: int) -> PastCommand | None:
        """Return the same as `read_command`."""
        if seq in self._page:
            return self._page[seq]
        if seq not in self._ahead:
            if seq not in self._expected:
                return await read_command(self._backend, seq)
            await self._read_ahead(self._expected[self._expected.index(seq) :])
        return self._ahead[seq]

    async def _read_ahead(self, expected: list[int]) -> None:
        seqs = list(islice((seq for seq in expected if seq not in self._page), self._window))
        commands = await self._backend.run_each(read_command, seqs)
        self._ahead = dict(zip(seqs, commands, strict=True))
        # An original that is needed again later must not fetch its whole window again.
        self._expected = [seq for seq in expected if seq not in self._ahead]
        largest = max([1, *map(reading_cost, filter(None, commands))])
        self._window = min(WINDOW, _GROWTH * self._window, max(1, _LINES_UNDER_WAY // largest))
