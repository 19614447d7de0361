"""Values and exceptions that a release has pickled load completely."""

import pickle
import subprocess
import sys

import attrs
import pytest
from released import COMMITS, extract

import distinv

pytestmark = pytest.mark.slow

PROGRAM = """
import pickle, sys, attrs, distinv
found = {}
samples = {"items": (), "options": {}, "state": "pending"}
for name in distinv.__all__:
    kind = getattr(distinv, name)
    if isinstance(kind, type) and attrs.has(kind):
        required = [each.name for each in attrs.fields(kind) if each.default is attrs.NOTHING]
        given = {each: samples.get(each, 1) for each in required}
        found[name] = kind(**given), given
errors = [kind("why", seq=3) for kind in vars(distinv.errors).values() if hasattr(kind, "code")]
with distinv.InventoryStore() as store:
    store.put_item("MUG")
    receipt = store.receive({"MUG": 2})
    for quantity in (-1, 3):
        try:
            store.ship({"MUG": quantity})
        except distinv.DistinvError as error:
            errors.append(error)
pickle.dump((found, errors, receipt, distinv.Timing(roll_call_us=7)), sys.stdout.buffer)
"""


@pytest.mark.parametrize("commit", COMMITS)
def test_pickles_of_a_release_get_the_added_fields(commit, tmp_path_factory):
    release = extract(commit, tmp_path_factory)
    data = subprocess.check_output([sys.executable, "-c", PROGRAM], cwd=release)
    found, (*errors, invalid, short), receipt, timing = pickle.loads(data)
    assert len(found) > 20
    for name, (value, given) in found.items():
        assert repr(value).startswith(name)
        assert attrs.evolve(value) == value
        if given:  # The settings have no required fields, and some of their defaults have changed.
            assert value == getattr(distinv, name)(**given)
    assert {(str(each), each.seq) for each in errors} == {("why", 3)}
    assert isinstance(invalid, distinv.InvalidQuantity)
    assert short.shortages == (distinv.Shortage("MUG", "main", 3, 2),)
    assert receipt.levels == (distinv.Level("MUG", "main", 2, version=2),)
    assert timing.identity_check_us == 7
    assert found["Limits"][0] in {found["Limits"][0]}
