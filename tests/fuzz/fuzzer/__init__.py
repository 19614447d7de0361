"""A fuzzer for every part of distinv that handles untrusted input.

A `campaign` runs the `targets/`, which build their inputs from the samples and mutations in
`inputs/`. `target` defines the interface of a target.
"""
