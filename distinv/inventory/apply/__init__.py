"""The inventory's state machine, which applies log entries to the stock and produces outcomes.

Every server applies the same log, and must reach exactly the same state. This code therefore uses
no clock, random numbers or plugins, and a released rule never changes: a test such as
`protocol < Since.ORDERS` keeps the old behavior for old entries. The hard part is that the log has
the order in which things were entered, which is not always the order in which they happened. One
rule settles this: the stock is its latest physical count, plus the movements that happened later.

For example, a shop has had 10 mugs since the morning, and enters four commands in the afternoon.

1. At 14:00, it sells 2. `entries` decodes the log entry, and `execution` opens a `Transaction` and
   calls the function that `operations` has registered for `Ship` with `@applies`. That checks the
   stock, and `transaction` records the change, which `execution` adds to the ledger. 8 are left.
2. It enters that 9 were counted at 12:00. `counting` has `count_search` walk back through the
   history, which `timeline` presents as dated events. The sale came after the count, so 7 are left.
3. It enters a forgotten sale of 1 from 11:00. `late` sees that the count already reflects this
   sale, and records it together with an opposite `ALREADY_COUNTED` line. The stock stays at 7.
4. It reports a sale of 9 with `happened=True`. The goods are gone, so the sale cannot be refused.
   `shortfalls` records the 2 that the books lack, which leaves 0 on hand and a shortfall of 2.

`machine.StateMachine` is the class that servers and stores use. It adds queries to `entries`.
Reservations are in `holds`, counts of many items in `stocktake`, and reversals in `reversals`.
`returns` finds the shipments of an order that comes back. Purchase orders and shipments between
locations are in `incoming`, and `delivery_checks` keeps their goods from being booked twice.
The rules that later protocols have replaced are in the package `inventory.migrations`.

The code uses these words:

- A log *entry* holds *commands*. A command is a list of *operations*, which succeed or fail
  together, and its *seq* is its sequence number. The ledger keeps a *record* of each accepted
  command, with *effects* that say what it did. `about` is a reason, reference, note and time.
- A *level* is one item at one location, and its `key` is a pair such as ("MUG", "main"). A *cell*
  is the mutable, cached row of a level, item or location. A *shift* is a change to a level:
  `(cell, -2, 0, 0)` takes 2 from `on_hand`, and leaves `reserved` and `committed` as they are.
- *Free* units are neither reserved nor committed. *Available* units are free, and not needed by
  backorders either. The *net* stock is `on_hand` minus the shortfall: -2 after step 4. To *cover*
  missing units is to add them to the shortfall, and units that become free later *pay it off*.
- A *count* is a physical count, and its *variance* is the change that it makes: -1 in step 2. It is
  *withdrawn* if it is reversed, and *superseded* if something later overrides it. A *plain*
  `set_on_hand` overwrites a level without being a count, and *absorbs* the corrections of earlier
  mistakes. An *open line* is one item's count in a stocktake that has not been applied yet.
- A count *contains* the movements that happened before it. Such a movement is *late* if it is
  entered after the count, as in step 3. To allow for slow clocks, a movement that is less than five
  minutes old is normally not treated as late.
- A reversal is a *return* if goods really move, and a *correction* if the original was a mistake.
  A correction takes effect at the original's time. A command's *allowance* is what can still be
  reversed: 1 mug, if 2 were sold and 1 has come back.
- A level's *chain* links the commands that moved it, from the newest backwards. A *landmark* is one
  that a search along the chain cannot skip, such as a count. The history up to the *horizon* has
  been archived, and cannot be read. A *salvage* rebuilds a damaged store, and may lose commands.
- A command's *weight* measures its work in lines, and its *budget* is the amount of history that it
  may read. Both limit its work without a clock, so that all servers reject the same commands.
- An effect's *subject* is what it concerns besides stock, such as a reservation or a stocktake. A
  *signal* is an effect that announces something, such as an item reaching its reorder point.

On a first reading, skip `archiving` and `staged_removal` (removing old history), `landmarks` (a
shortcut for searches), `undone_reversals` (reversing a reversal), `units` (changing an item's unit)
and `sourcing` (choosing a location), as well as the recovery from damage in `entries`.
"""
