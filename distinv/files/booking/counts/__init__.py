"""Place the rows of a file in time, and ask whenever their order with a count is unknown.

A count contains whatever moved before it. The stock is therefore right if each row is booked on the
correct side of its item's latest count, however inexact its time is otherwise.

`headings` says what the dates in a column mean, and `dating` gives each row a span from them; see
`spans`. Then three modules ask:

- `moved`: "When did these goods move?", if a count lies inside a row's span.
- `figures`: "When were these figures true?", about a stock list without a time. `overwrites` asks
  the same about an earlier list that was loaded without one. `exported` first leaves out the
  figures of distinv's own export that nobody has edited.
- `back_dated`: "Did the count include these goods?", if a new count lies inside a booked span.
"""
