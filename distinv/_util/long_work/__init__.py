"""Long operations: `pausing` splits one into steps, `signs_of_life` lets a server send heartbeats
from within one, and `progress` reports to a listener.
"""
