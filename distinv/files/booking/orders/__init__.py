"""Import a shop's export of orders, and book only the sales and returns that the ledger lacks.

Exports overlap: tomorrow's file lists many of today's orders again, and some of them have changed.
The importer therefore compares each order with what the ledger has under the same order number,
and books the difference. Where a guess could give the wrong stock, it asks the user.

The folders follow an order's way, and each imports only the earlier ones:

- `reading/` finds out what the file says about each order.
- `books/` looks up what is booked or reserved under its number.
- `comparing/` compares the two, and plans what is missing.
- `sending/` turns the plans into commands, and sends them.

`booking.py` comes last. It directs the steps from 2 on, and is the best place to start reading.

For example, a shop had 10 mugs, and Monday's file sold 2 in order 17 and 3 in order 18, leaving 5.
Tuesday's file lists 17 as before, 18 as cancelled, and a new order 19 for 1 mug.

1. `first_pass` groups the lines by order number, and collects their statuses.
2. `ledger` loads what is booked under 17, 18 and 19, and finds Monday's two sales.
3. `statuses` and `line_roles` decide that the lines of 17 and 19 are sold and that of 18 is
   cancelled. `order_builder` builds a `FileOrder` for each order.
4. `planner` makes an `OrderPlan` for each: nothing for 17, take back 3 for 18, and sell 1 for 19.
   For 18, it needs `balance` to add up what is booked, and `changes` to compare that with the file.
5. `booking` simulates the plans to find shortages. `commands` then builds a `Reverse` for 18 and a
   `Ship` for 19, and `sender` sends them in that order. The stock is now 7.

Importing Tuesday's file again books nothing. Monday's file would now get a question about order
18, because an old export looks just like an order that was reinstated after its cancellation.

The code uses these words:

- A *reference* is an order number, such as "18". A *level* is one item at one location, and its
  `LevelKey` is a pair such as ("MUG", "main"). A *seq* is the sequence number of a command.
- *Units* are usually a `Counter` by level or by SKU, used as a multiset: `a - b` stops at 0,
  `a & b` is the minimum, and `a | b` is the maximum.
- A *line* is a line of the file, and a *row* is a quantity parsed from it. A row's `about` is its
  reason, reference, note and time. The rows wait in the *spool*, a temporary database.
- A line's *role* says what it means. `sold` is a sale, and `cancelled` or `returned` is an ordered
  line that is no longer sold. `return` reports goods coming back, `charge` is a fee, and `skip`
  and `void` are a sale and a return that did not take place. A *verdict* is a role together with
  the status that decided it. A *plain sale* is an order whose rows are all `sold`.
- *Booked* means in the ledger. A *movement* is one booked sale, return, cancellation or undo. An
  order's *balance* adds these up into the units that are sold, *open* (still reserved) and *back*
  (returned or cancelled). A *parcel* is one shipment of a reservation.
- To *take back* is to put units into stock again, normally by reversing their sale. A *correction*
  does so as of the sale's time, because the goods never left. To *put back* is to do it as of now.
- A sold row *waits* or has *left*; see `shipping`. `reserving` keeps the waiting units in the
  order's *backorder*, and `waiting_orders` follows those that a file repeats or lacks.
- An *amendment* changes the lines of a booked order. If the order shrinks from 3 mugs to 2, the
  third is its *surplus*.
- To *settle* an order is to count its lines for the report, once it needs no further command.
- An *emptied* line has no units, as when a shop sets a cancelled quantity to 0. An *unlisted* item
  is a SKU that is not in the catalog, such as a carrier bag, and is left out of its order.
- An *unnumbered* file has no order numbers, so each of its lines is a sale of its own.
- A row's *day* is its date as written, followed by its statuses, such as "1.3.2026; paid". It
  tells apart two orders that have the same number.
- A *mark* is the part of a ledger note that the importer writes, such as "import 73be86b9bc26e873".
- A *question* must be answered with an option before its order is booked. A *doubt* is normally
  only a warning in the report.

On a first reading, skip the modules for special cases: `archive` and `before_partitions` (old
history is gone), `restocking` and `return_dates` (physical counts), `returned_goods` (lost parcels,
and entries by hand), `voided_shipments` and `refunds` (goods that stay on the shelf after all), and
`repeated_lines`, `removed_lines`, `alternative_dates` and `unlisted_items` (unusual exports).
"""
