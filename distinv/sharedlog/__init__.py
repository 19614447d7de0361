"""Shared logs, with which PostgreSQL or NATS orders the commands in place of consensus.

Read in this order:

- `api.py` is the contract of a log, and `memory.py` its simplest implementation.
- `records.py` defines what the servers write to the log.
- `relay.py` is a server's state machine, without I/O. `worker.py` executes its requests.
- `postgresql.py` and `nats.py` implement the contract for the two services.

The code uses these words, and a comment such as "rule 3" refers to the list in `relay.py`:

- A *relay* is a server on a shared log, and the *service* is the system that stores the log.
- A *record* is one value in the shared log. Its *envelope* describes the sender, and may contain a
  *batch* of commands. Every relay turns each record into the same *entry* of its own journal.
- A *blob* is a named value that is written once: the log's header, or a part of a snapshot.
- A *term* ends with a command that changes what servers accept, such as a revocation. A *fence* is
  an empty record that ends the term, so that a batch that arrives late has no effect.
- An *alarm* is a record that reports that the service has lost records. It stops every relay.
- The log is *trimmed* after a snapshot. A relay that is catching up asks the others to *hold* it.

Skip the modules of a service that you do not use, as well as `hosts.py` and `threaded.py`.
"""
