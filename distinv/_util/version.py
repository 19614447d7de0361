"""The installed version of distinv. Looking it up is slow, so import this module only when
needed.
"""

from importlib.metadata import PackageNotFoundError, version

try:
    __version__ = version("distinv")
except PackageNotFoundError:  # Running from a source tree.
    __version__ = "0"
