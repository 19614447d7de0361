"""The schedule of faults, the nemesis that follows it, and the mechanisms that it uses."""
