"""Configurations and ports for servers that tests start."""

from attrs import evolve

from distinv import Config, Timing
from distinv.testing.cluster import quick
from distinv.testing.ports import ReservedPorts

free_port = ReservedPorts().take
"""Reserve a port for the life of this process, so that no parallel test gets it."""


def config_of_its_own() -> Config:
    """Return a configuration with a private beacon port."""
    config = quick()
    return evolve(config, network=evolve(config.network, beacon_port=free_port()))


def loopback_config() -> Config:
    """Like `config_of_its_own`, but even a client with a key broadcasts only on loopback."""
    config = config_of_its_own()
    return evolve(config, network=evolve(config.network, host="localhost"))


def with_timing(config: Config, **changes: int) -> Config:
    timing: Timing = evolve(config.timing, **changes)
    return evolve(config, timing=timing)


NEVER_FLUSHES = with_timing(quick(), store_flush_us=2**53, compact_us=2**53, compare_us=2**53)
"""Applied entries stay out of the store file.

A server also flushes whenever the calendar time passes a multiple of `compare_us`.
"""
