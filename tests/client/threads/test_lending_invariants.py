"""Invariants 1, 5 and 6 of `client/lending.py`, on UDP. `test_lending.py` has the wider tests."""

import threading

import pytest
from support.client import interrupted_calls
from support.client.interrupted_calls import direct_steps, interrupt_in, press_ctrl_c, trace

from distinv import sync
from distinv.api.backend import backend_of
from distinv.client import lending

server = interrupted_calls.server


@pytest.fixture
def client(server):
    with sync.InventoryClient("shop", servers=[server], transport="udp") as client:
        yield client


def test_loop_runs_no_job_while_a_caller_is_inside_the_session(client, monkeypatch):
    monkeypatch.setattr(lending, "_NAPS_MAX", 1_000_000)  # The loop never gives up on the caller.
    client.put_item("MUG")
    loop = backend_of(client).connection().portal
    has_run, ran_meanwhile = threading.Event(), []

    def start_a_job():
        loop.start_task_soon(has_run.set)
        ran_meanwhile.append(has_run.wait(0.02))  # A slow machine can only hide a failure.

    interrupt_in("Endpoint.flush", lambda: client.available("MUG"), start_a_job)

    assert ran_meanwhile == [False]
    assert has_run.wait(30)


@pytest.mark.parametrize("function", ["Endpoint.flush", "OpenCalls.finish"])
def test_command_whose_caller_stops_inside_the_session_is_applied_once(client, function):
    """The first function runs before the request is sent, and the second after the reply."""
    client.put_item("MUG")

    calls = interrupt_in(function, lambda: client.receive({"MUG": 1}), press_ctrl_c)

    assert client.receive({"MUG": 1}).levels[0].on_hand == calls + 1


def test_caller_leaves_the_opening_of_a_session_to_the_loop(client):
    direct_steps(client.list_items)  # Reads need no session in the cluster.
    steps = []

    trace(lambda: client.put_item("MUG"), steps.append)

    assert "Endpoint.flush" not in steps
