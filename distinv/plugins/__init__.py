"""The plugin system, which finds the implementations of each extension point by name.

Start with the hooks in `hookspecs.py`, and see how `builtin.py` implements them. `manager.py`
collects the plugins, and `checks.py` checks their interfaces. `observer.py` is the contract for
plugins that receive a server's events. `references.py` loads the code that a command line names.
"""
