"""The public names for verifying a store."""

from distinv.runtime.maintenance.verification import Verified, compare_with_log, verify

__all__ = ["Verified", "compare_with_log", "verify"]
