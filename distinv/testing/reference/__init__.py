"""The reference model: an inventory in dictionaries that shares no code with the state machine.

It is the oracle for the differential tests, the simulator and the torture checker, and it generates
their random commands. It prefers the obvious implementation to a fast one, so it can be read as the
definition of the inventory's rules. A good order is:

1. `state` has the tables, and `model` executes commands on them. `watches` reports the changes.
2. `catalog`, `stock`, `reservations` and `stocktakes` define the commands and queries by topic, and
   `sourcing` chooses the locations of an order. `shortfalls` lets goods leave beyond the stock.
   `incoming` and `records` have purchase orders and shipments, and `reorders` the suggestions.
3. `timeline` describes when things happened. `counting` and `shelf` relate movements to counts.
4. `reversals` defines `reverse`, with `reversal_plan`, `corrections`, `allowances` and `undoing`.
   `returns` defines `take_back`.

The model has only the rules of protocol 10 and later. The tests pin logs for the earlier ones.
"""
