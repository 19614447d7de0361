"""Deprecated alias of `distinv.testing.simulator.injected_bugs`."""

from distinv._util.deprecation import deprecated_aliases

deprecated_aliases(__name__, {"PLANTED": "distinv.testing.simulator.injected_bugs.INJECTED_BUGS"})
