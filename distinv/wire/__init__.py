"""The network protocol: messages, their encryption, and their reliable delivery over datagrams.

Read in this order:

- `messages.py` collects every message, and `codec.py` encodes them.
- `frame.py` lays out a datagram, and `seal.py` encrypts it.
- `handshake.py` verifies a peer, and `link.py` delivers its messages reliably and in order.
- `endpoint.py` combines these for all peers of a process, without I/O.
"""
