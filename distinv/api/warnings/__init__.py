"""Warnings and explanations that follow a command. None of them changes the command's effect.

`ended_reservations.py` and `reopened_locations.py` each warn of one likely mistake, and
`open_orders.py` explains a rejection.
`delivery.py` gets a warning to the caller, and `details.py` runs the queries that only improve a
message.
`corrections.py`, `overwritten.py` and `unused_times.py` each warn of one likely mistake, and
`open_orders.py` explains a rejection. `delivery.py` gets a warning to the caller, and `details.py`
runs the queries that only improve a message.
"""
