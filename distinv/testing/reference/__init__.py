"""The reference model: an inventory in dictionaries that shares no code with the state machine.

It is the oracle for the differential tests, the simulator and the torture checker, and it generates
their random commands. `operations` defines each command and query, and `model` executes them.
"""
