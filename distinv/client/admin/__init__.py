"""Requests about the cluster itself: creation, status, key rotation and backups."""
