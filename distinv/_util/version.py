"""The installed version of distinv. Reading it is slow, so import this module late."""

from importlib.metadata import PackageNotFoundError, version

try:
    __version__ = version("distinv")
except PackageNotFoundError:  # Running from a source tree.
    __version__ = "0"
