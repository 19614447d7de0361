"""Benchmarks of crashes, restarts, damage and slow lines."""
