"""Prints every change of stock until Ctrl-C. Start the servers with node.py, then run:

    python watcher.py

The watcher saves its position in the file watcher.token, and resumes there when it is restarted.
After a crash it may print the last change again, but it never misses one.
"""

import os
import sys
from pathlib import Path

from distinv import Change, DistinvError, WatchCompacted
from distinv.sync import InventoryClient

CLUSTER = os.environ.get("EXAMPLE_CLUSTER", "sandbox")
POSITION = Path("watcher.token")


def save(token: str) -> None:
    draft = POSITION.with_suffix(".new")
    draft.write_text(token)
    draft.replace(POSITION)  # Renaming is atomic, so an interrupt cannot leave half a token.


def main() -> None:
    after = POSITION.read_text().strip() if POSITION.exists() else 0  # 0 is the very start.
    with InventoryClient(CLUSTER, name="watcher") as inventory:
        for event in inventory.watch(after=after):  # The loop survives elections and outages.
            if isinstance(event, Change):  # The other events only report progress.
                for line in event.lines:
                    print(f"{event.kind} {line.sku}: {line.available} available", flush=True)
            save(event.token)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        pass
    except WatchCompacted as error:
        sys.exit(f"{error} To start again, replace the text in {POSITION} by {error.oldest_token}")
    except DistinvError as error:
        sys.exit(str(error))
