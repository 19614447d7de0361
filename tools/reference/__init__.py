"""The parts and templates of `tools/generate_reference.py`."""
