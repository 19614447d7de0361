"""Client-side partitioning of one inventory by SKU across several clusters.

Each partition is an ordinary cluster that knows nothing of the others, so all coordination happens
here. Start with `client`, and with `routing`, which maps each SKU to its partition. A command for a
single partition is simply sent there. The other calls take one of three paths:

- An order for several partitions is sold in all of them or in none, by two-phase commit. Read the
  invariant in `finishing` first, then the steps in `ordering`. `abandoned` finishes the orders of
  callers that have crashed.
- Any other command for several partitions is not atomic. `updates` applies it once in each, after
  `precheck` has predicted whether any would reject its part.
- A query goes through `reading`, which merges the results if it asks all partitions.

The code uses these words:

- An *attempt* is one try to sell an order, and has one reservation in each of the order's
  partitions. The one in the lowest partition is the *primary*, whose final state decides the order.
  The others are *secondaries*.
- A *share* is the part of a command that concerns one partition.
- A *layout record* is an item that says which partition of which inventory a cluster is. It has
  nothing to do with the layout of an imported file.

On a first reading, skip `layout`, `resolving` (looking up an outcome), and `by_time` and `watching`
(merging pages and watches).
"""
