"""The reference model: the inventory in dictionaries, sharing no code with the state machine.

It is the oracle of the differential tests, the simulator and the torture checker, and the source of
their random commands. `operations` defines each command and query; `model` executes them.
"""
