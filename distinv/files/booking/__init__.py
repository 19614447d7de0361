"""Book the rows of an imported file into the inventory, and undo such an import.

A large file takes many commands, so an import or its undo can be interrupted halfway and started
again, perhaps on another machine. Nothing may then be booked twice, yet the importer keeps no
record of its own. Instead, it gives its commands predictable idempotency keys and notes, and later
finds out from the inventory what was done. `files.import_export` calls the steps in turn, and is
the best place to start reading.

Each of these folders imports only the earlier ones:

- `report/` records what becomes of each line.
- `history/` finds out what earlier imports have booked.
- `stock/` compares the rows with the items and levels.
- `counts/` asks on which side of a count the goods moved.
- `documents/` recognizes the delivery notes and days of sales that are already booked.
- `jobs/` takes the rows through these checks, and sends them in batches.
- `orders/` shares the first steps of `jobs/`, but books only what the ledger lacks of each order.
- `undo/` takes an import back.

`time_checks.py` comes last. It asks the questions of `counts/` for both batches and orders.

For example, a delivery file has 600 lines of 1 mug each, and is imported with the id "march".

1. `importing` reads and validates the rows, and `tally` tracks the outcome of each line.
2. `batching` divides the rows and simulates the changes. `batches` sends 500 rows under the key
   "march:1" and 100 under "march:2". Both commands have the note "import march", which `marks`
   writes and recognizes. The stock goes from 0 to 600. A second run sends the same keys, so the
   inventory books nothing. This holds as long as it remembers the keys. `earlier_batches` compares
   a batch that differs from the first run's. For other files, see `documents/`.
3. The shop sells 50 mugs, and then calls `undo_import("march")`, which `undo` carries out.
   `import_history` finds both batches in the history, and records them in an `import_run.Run`.
   `undo_levels` plans to reverse 500 and 50, as only 550 are left. The report lists the other 50.
4. The file is imported again. `reimport` sees the undo, takes the new id "march~2", and asks about
   the 50 mugs that are still booked. With `after_undo="rest"`, the import books only 550.

The code uses these words:

- The *history* is the list of accepted commands with their keys, and a *seq* is a command's
  sequence number. The *ledger* shows their changes of stock, but not their keys. An *effect* is
  what one operation did, and its `about` is its reason, reference, note and time.
- A *level* is one item at one location. A `LevelKey` names one, as in ("MUG", "main"), and has
  nothing to do with idempotency keys. The *backend* runs commands and queries on the inventory.
- An import's *kind* says what its rows mean: "receive", "adjust", "set", "count", "items" or
  "orders". Its id is normally a hash of the file, unless the user chooses one.
- A *line* is a line of the file, and a *row* is what was parsed from it. The rows wait in the
  *spool*, a temporary database. A line ends up *applied*, *replayed* (an earlier run applied it),
  *rejected* (it has an error) or *ignored* (it needs no booking, like a total).
- A *batch* is a group of rows, normally up to 500, that is sent as one command. If a batch of a
  stock list is too much work, it is *split* into parts, with keys such as "list:2a" and "list:2b".
- A *run* is one application of an import, including any *reruns* that resumed it. To *use up* a
  key is to send a command that changes nothing under it, so that a rerun skips that batch.
- A *mark* is the part of a note that the importer writes. Anyone can type such a note, so the key
  decides who the *sender* of a command was. A key such as "march:2" is no proof either, so a batch
  needs the mark too, unless its id is a generated one.
- In an undo, a *movement* is a command to reverse (`CommandToUndo`). What it is *owed* is the
  change that would complete its reversal: -50 mugs for batch 2 after step 3.
- A *reset* is a later count or `set_on_hand` that has replaced a level's quantity, so that the undo
  must leave that stock alone. If the undo then corrects only the books, the change is *absorbed*.
- *Offsetting* adjustments cancel out within one batch, like +5 and -5. An *own return* takes back
  goods that the same import sold.
- Rows that have *happened* report goods that already moved, so they cannot fail for lack of stock.
  The missing units become the level's *shortfall*.
"""
