"""The declarations of the operations, by topic. Other packages import them from `commands`.

Tags are append-only, and unique across all topics. Do not add `from __future__ import annotations`
to these modules: msgspec would have to compile every annotation on each import.
"""
