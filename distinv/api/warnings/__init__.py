"""Warnings and explanations that follow a command. None of them changes the command's effect.

`corrections.py`, `ended_reservations.py`, `overwritten.py`, `reopened_locations.py` and
`unused_times.py` each warn of one likely mistake, and `open_orders.py` explains a rejection.
`delivery.py` gets a warning to the caller, and `details.py` runs the queries that only improve a
message.
"""
