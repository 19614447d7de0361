"""Benchmarks of a shop's jobs."""
