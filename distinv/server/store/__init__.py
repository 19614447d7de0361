"""The state machine's checkpoints, snapshots, comparison and repair."""
