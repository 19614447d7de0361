"""The public name for backing up a running cluster."""

from distinv.runtime.maintenance.download import download_backup

__all__ = ["download_backup"]
