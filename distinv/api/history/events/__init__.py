"""The history as if everything had been entered when it happened, and no mistake had been made.

An *event* is one cause of a ledger entry, at the time at which it happened. An *overwrite* is an
event that fixes the stock: a count, or another `set_on_hand`. A correction is no event, but changes
the events of the command that it corrects. Events act on the stock on hand minus the shortfall, so
a change of the shortfall is no event either.

Unlike a count, a *plain* `set_on_hand` does not keep later paperwork from changing the real stock.
An *echo* is the event that repeats such a change at the time of its entry, as an adjustment. A
correction that the `set_on_hand` has absorbed has none.

`dating` turns movements into events, `table` keeps them on disk, and `replay` applies them in the
order of time. `early` handles the events that happened before the first command that is read, and
`reach` decides whether the reading must start earlier.
"""
