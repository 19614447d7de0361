"""Paths, descriptors and files. `durable` has the syncs on which all durability relies."""
