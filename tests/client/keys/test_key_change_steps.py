"""The requests of a key rotation, against servers that may be slow, hidden, stopped or refusing."""

import pytest

from distinv.api.blocking import run_now
from distinv.client.admin.key_change import KeyChange, check_done, check_drop, check_use
from distinv.client.status import ClusterStatus, KeyStatus, ServerStatus
from distinv.errors import InvalidRequest, Unavailable
from distinv.wire.key_file import key_print
from distinv.wire.keyring import Keyring
from distinv.wire.messages import KeyAnswer

KEY = bytes(32)
OLD, NEW, THIRD = "aaaaaaaa", key_print(KEY), "cccccccc"
NAMES = {1: "east", 2: "north", 3: "west"}


class Servers:
    """Three servers with the given keys. Each encrypts with its first key."""

    def __init__(self, *keys):
        self.keys = {node: [*keys] for node in NAMES}
        self.steps = []
        self.stopped = set()
        self.hidden_for = 0
        """Number of status polls that the running server "west" does not answer."""
        self.answers_per_poll = 3
        self.refusal = ""
        self.on_step = lambda step, node: None
        self.change = KeyChange(self._get_status, self._poll)

    def status(self):
        servers = []
        for node, name in NAMES.items():
            role = "unreachable" if node in self.stopped else "follower"
            answered = node not in self.stopped and not (name == "west" and self.hidden_for > 0)
            servers.append(
                ServerStatus(node, name, None, role, True, 0, 1, 0, 1, "", "", answered=answered)
            )
        running = {node: keys for node, keys in self.keys.items() if node not in self.stopped}
        keys = []
        for key in sorted({key for each in running.values() for key in each}):
            having = frozenset(node for node in running if key in running[node])
            sealing = frozenset(node for node in running if key == running[node][0])
            names = [tuple(NAMES[node] for node in nodes) for nodes in (having, sealing)]
            keys.append(KeyStatus(key, *names, (), having, sealing))
        return ClusterStatus("shop", 7, "east", 1, "bully", 1, "", "", 0, (*servers,), keys=keys)

    async def _get_status(self):
        status = self.status()
        self.hidden_for -= 1
        return status

    async def _poll(self, build_request):
        requests = [(node, request) for node in NAMES if (request := build_request(node, 1))]
        answers = [self._apply(*each) for each in requests[: self.answers_per_poll]]
        if not answers:
            raise Unavailable("no server answers")
        return answers

    def _apply(self, node, request):
        self.steps.append((request.step, node))
        keys, named = self.keys[node], request.key.hex()
        if request.step == "add":
            keys.append(NEW)
        elif request.step == "use":
            keys.sort(key=lambda key: key != named)
        elif request.step == "drop":
            keys.remove(named)
        self.on_step(request.step, node)
        return KeyAnswer(1, node, NAMES[node], Keyring([KEY]).offer(), self.refusal)

    def add(self):
        return run_now(self.change.add(KEY, confirmed=False))

    def use(self):
        run_now(self.change.use(NEW))

    def drop(self, error=None):
        async def record():
            self.steps.append("record")
            if error is not None:
                raise error

        run_now(self.change.drop(OLD, NEW, record, confirmed=False))


def on_all(step):
    return [(step, node) for node in NAMES]


@pytest.mark.parametrize("answers_per_poll", [1, 3])
def test_rotation_sends_each_step_once_to_each_server(answers_per_poll):
    servers = Servers(OLD)
    servers.answers_per_poll = answers_per_poll
    assert servers.add() == ()
    servers.use()
    servers.drop()
    before_drop = [*on_all("offer"), *on_all("add"), *on_all("use"), "record"]
    assert servers.steps == before_drop + on_all("drop")
    assert servers.keys == {1: [NEW], 2: [NEW], 3: [NEW]}


@pytest.mark.parametrize("returns", [False, True])
def test_add_names_a_server_that_was_stopped_when_the_others_made_their_offers(returns):
    servers = Servers(OLD)
    servers.stopped.add(3)
    if returns:
        servers.on_step = lambda step, node: step == "add" and servers.stopped.clear()
    assert servers.add() == ("west",)
    assert servers.steps == [("offer", 1), ("offer", 2), ("add", 1), ("add", 2)]


@pytest.mark.parametrize(
    ("keys", "step", "words"),
    [
        ((OLD, THIRD), Servers.add, "another key change is not finished"),
        ((OLD,), Servers.use, "east, north, west do not have the key"),
        ((OLD, NEW), Servers.drop, "still used for encryption"),
    ],
)
def test_unsafe_step_reaches_no_server(keys, step, words):
    servers = Servers(*keys)
    with pytest.raises(InvalidRequest, match=words):
        step(servers)
    assert servers.steps == []


def test_running_server_must_answer_one_of_three_status_polls():
    servers = Servers(OLD, NEW)
    servers.hidden_for = 3
    with pytest.raises(Unavailable, match=r"cannot reach west\."):
        servers.use()
    assert servers.steps == []
    servers.hidden_for = 2
    servers.use()
    assert servers.steps == on_all("use")


def test_step_names_the_servers_that_did_not_answer():
    servers = Servers(OLD, NEW)
    servers.answers_per_poll = 1
    servers.on_step = lambda step, node: setattr(servers, "answers_per_poll", 0)
    with pytest.raises(Unavailable, match=r"^north, west did not answer"):
        servers.use()


def test_step_reports_the_reason_of_each_server_that_rejects_it():
    servers = Servers(OLD)
    servers.refusal = "read-only"
    with pytest.raises(InvalidRequest, match="east: read-only; north: read-only; west: read-only"):
        servers.add()
    assert servers.steps == on_all("offer")


def test_key_is_dropped_with_a_warning_if_the_log_cannot_record_it(caplog):
    servers = Servers(NEW, OLD)
    servers.drop(InvalidRequest("too old"))
    assert servers.keys == {1: [NEW], 2: [NEW], 3: [NEW]}
    assert f"cannot record the removal of key {OLD} in the log (too old)" in caplog.text


def test_server_that_stops_after_a_step_is_not_taken_for_a_concurrent_change():
    servers = Servers(NEW, OLD)
    servers.stopped.add(3)
    with pytest.raises(Unavailable, match=r"^west may have missed this step"):
        check_done(servers.status(), "use", NEW, applied_by=NAMES)


def test_errors_name_exactly_the_servers_and_keys_concerned():
    servers = Servers(OLD, NEW)
    servers.keys[2] = [OLD]
    with pytest.raises(InvalidRequest, match=r"^north does not have"):
        check_use(servers.status(), NEW)
    with pytest.raises(InvalidRequest, match=r"their keys are: none$"):
        check_drop(Servers().status(), OLD, NEW, confirmed=False)
