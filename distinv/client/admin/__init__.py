"""Requests about the cluster itself: status, key rotation and backups."""
