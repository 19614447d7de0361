"""The till, which records receipts on its own disk, and books them as soon as it can.

The `journal` says what happened, and a receipt's `traces` say what is booked. `booking` books the
difference, and lists the invariants. `bookkeeper` decides which receipts are next, and
`lockstep` lets them share round trips.
"""
