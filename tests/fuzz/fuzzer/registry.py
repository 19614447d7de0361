"""Registry of fuzz targets."""

from distinv.errors import ConfigError
from fuzz.fuzzer.target import Target
from fuzz.fuzzer.targets import (
    client,
    connections,
    decoders,
    files,
    inbox,
    journals,
    links,
    shared_log,
    snapshots,
    stores,
)

TARGETS: dict[str, Target] = {
    target.name: target
    for target in (
        *decoders.TARGETS,
        *stores.TARGETS,
        *snapshots.TARGETS,
        *journals.TARGETS,
        *shared_log.TARGETS,
        *connections.TARGETS,
        *links.TARGETS,
        *inbox.TARGETS,
        *client.TARGETS,
        *files.TARGETS,
    )
}


def chosen(name: str) -> list[Target]:
    """Return the named target, or every target for "all". Raise ConfigError if it is unknown."""
    if name == "all":
        return list(TARGETS.values())
    if name not in TARGETS:
        raise ConfigError(f"unknown target {name!r}; choose from all, {', '.join(TARGETS)}")
    return [TARGETS[name]]
