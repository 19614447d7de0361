"""The ledger, its indexes and the queries that read it.

`protocol.history` defines the rows. Start with `ledger_table`, which appends them. `ledger_blocks`
stores them, and `ledger_index` finds them by idempotency key and by reference. Queries begin in
`ledger` (pages of entries) and `past_levels` (the stock at a date).

The code uses these words, besides those of `apply`:

- A *row* holds the encoded effects of one accepted command, and a *record* is a decoded row. An
  *entry* is one of its lines that moves stock. In an index, an entry is a text's hash and a seq.
- A *position* is (seq, number). (40, 0) is command 40, and (40, 1) the first row of expiries
  after it. A *pin* is the position that all pages of one listing share.
- A *walk* follows an item's chains backward. It can start at a *sample*, which is one command in
  32 that is indexed under its levels. An *excerpt* has one item's lines of a command.
- An entry's *facts* are derived when it is read (`ledger_facts`). They include its *breakdown* by
  cause, such as 2 units returned, and the reference that it *inherits* from its *original*, the
  command that it reverses. An *outline* is a command without its lines, and a *step* is one of its
  movements.
- A page's *cost* is its work, measured in scanned rows. A page that has spent its *budget* ends
  early, so it can be short or empty and still have a cursor.

On a first reading, skip `ledger_lines` and `ledger_cache` (caches), `inheritance_*` and
`landmark_index` (special indexes), `ledger_undos` (undone imports) and `ledger_units`.
"""
