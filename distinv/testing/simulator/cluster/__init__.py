"""The simulated network, disks, servers and clients."""
