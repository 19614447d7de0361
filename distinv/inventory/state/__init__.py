"""The inventory state, in memory and in SQLite tables.

Start with `cells`, and then `tables`, the cache through which `apply` reads and changes the stock.
`keys` has the idempotency keys. Queries begin in `reading`, and `listing` builds their long pages.

The code uses these words, besides those of `apply`:

- A *cell* is a mutable, cached row. It is *dirty* until it is *written* to SQLite's open
  transaction. SQL sees only written changes, so a query that uses it calls `Tables.write` first.
- An item's or location's cell is *live* until it is deleted. The `live` rows of reservations and
  stocktakes are the open ones, which are all in memory (`numbered`).
- A *threshold* is an item's reorder point, together with the low-stock and out-of-stock *signals*
  that were last reported (`thresholds`).
- A *pager* builds one page of a result in *steps*, from a *view* of the state at one seq.
- The history up to the *horizon* is archived. A *salvage* rebuilds a damaged store, and may leave
  *gaps* in its history (`horizon`). A restore *skips* the seqs issued after its backup
  (`numbering`).
- The *state digest* compares whole stores within one cluster. The *inventory digest* (`digest`)
  covers only the stock, and can be compared across clusters.

On a first reading, skip `key_filter`, `stocked_levels` and `crossings` (faster searches),
`item_rows` (the barcode index) and `elsewhere` (a hint in error messages).
"""
