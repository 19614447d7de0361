"""Benchmarks of rates and costs."""
