"""Ask on which side of a count the goods of a row moved, whenever that is unknown.

A count contains whatever moved before it. The stock is therefore right if each row is booked on the
correct side of its item's latest count, however inexact its time is otherwise.

Each row arrives with a span; see `files.reading.rows.spans`. Three modules ask:

- `moved`: "When did these goods move?", if a count lies inside a row's span.
- `figures`: "When were these figures true?", about a stock list without a time. `overwrites` asks
  the same about an earlier list that was loaded without one. `exported` first leaves out the
  figures of distinv's own export that nobody has edited.
- `back_dated`: "Did the count include these goods?", if a new count lies inside a booked span.
"""
