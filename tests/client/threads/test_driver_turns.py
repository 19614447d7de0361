"""When the client's driver runs a turn, and what it does in one, with a scripted session."""

from types import SimpleNamespace

import anyio
import pytest

from distinv.client import driver as driver_module
from distinv.client.availability import ConnectionState
from distinv.client.driver import NOTICED_MAX, ClientDriver
from distinv.client.open_calls import Completion
from distinv.client.routing.servers import Dialed, Server
from distinv.config import SECOND
from distinv.errors import NoServer, OutcomeUnknown, Overloaded, PluginError
from distinv.testing.clock import jumping_clock, loop_time
from distinv.wire.events import Notice

pytestmark = pytest.mark.anyio

SERVER = ("127.0.0.1", 1)
NEVER = 1_000 * SECOND


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class Session:
    """A session, with its traffic, router and dialer. It sends whatever is put in `output`."""

    def __init__(self):
        self.traffic = self.router = self.watch = self.dialer = self
        self.output, self.completions, self.notices, self.closed = [], [], [], []
        self.to_probe, self.refused, self.timers, self.detached = [], [], [], []
        self.has_dialed, self.linked_address, self.timer_at, self.updates = False, SERVER, NEVER, 0
        leader = Server(1, "east", SERVER)
        self.connection_state = ConnectionState(leader, leader, reached=True)

    def flush(self, now):
        output, self.output = self.output, []
        return output

    def receive(self, data, address, now):
        if data == b"reply":
            self.completions.append(Completion(1, data, None))
        self.output.append((address, b"ack"))

    def update_timers(self, now):
        self.updates += 1

    def deadline(self):
        return self.timer_at

    def on_deadline(self, now):
        self.timers.append(now)
        self.timer_at = NEVER

    def take_completions(self):
        taken, self.completions = self.completions, []
        return taken

    def take_notices(self):
        taken, self.notices = self.notices, []
        return taken

    def detach(self, call):
        self.detached.append(call)
        self.output.append((SERVER, b"cancel"))
        return OutcomeUnknown("cancelled") if call == 1 else None

    def end_all(self, now):
        self.completions.append(Completion(1, None, NoServer("closed")))

    def goodbye(self, now):
        return [(self.linked_address, b"goodbye")]

    def probes(self):
        return self.to_probe

    def on_connection_refused(self, address, now):
        self.refused.append(address)
        self.output.append((SERVER, b"hello"))

    def is_open(self, connection):
        return connection.opened_at > 0


class Transport:
    def __init__(self):
        self.sent, self.probed, self.is_refusing = [], [], True

    def send(self, datagrams):
        if datagrams[0][1] == b"fatal":
            raise RuntimeError("broken")
        self.sent.append([data for _, data in datagrams])

    async def receive(self):
        await anyio.sleep_forever()

    async def probe(self, address):
        self.probed.append(address)
        await anyio.sleep(1)
        return self.is_refusing

    def lend_line(self, address):
        return self


class Connections(Transport):
    def __init__(self):
        super().__init__()
        self.closed = []
        self.close = self.closed.append

    def send(self, connection, batch, *, may_open):
        self.sent.append((connection, batch, may_open))

    def close_all(self):
        self.closed.append("all")

    def lend_line(self, address):
        return self


async def settle():
    await anyio.sleep(0.001)


@pytest.fixture
def transport():
    return Transport()


@pytest.fixture
def connections():
    return Connections()


@pytest.fixture
async def driver(transport, connections):
    with loop_time():
        async with anyio.create_task_group() as group:
            driver = ClientDriver(Session, transport, group, "shop", connections)
            driver.start()
            await settle()
            driver.session.timers.clear()
            yield driver
            group.cancel_scope.cancel()


def submit(driver, call, attempt=None):
    driver.session.output.append((SERVER, b"request"))
    return driver.track(call, 0, attempt)


async def test_calls_share_a_turn_but_a_burst_is_sent_in_parts(driver, transport):
    for call in range(70):
        submit(driver, call)
    assert [*map(len, transport.sent)] == [32, 32]
    await settle()
    assert [*map(len, transport.sent)] == [32, 32, 6]
    submit(driver, 70)
    await settle()
    assert [*map(len, transport.sent)] == [32, 32, 6, 1]


async def test_input_is_answered_at_once_unless_it_completes_a_call(driver, transport, connections):
    future = submit(driver, 1)
    await settle()
    connections.deliver([(b"ping", SERVER)])
    assert transport.sent == [[b"request"], [b"ack"]]
    connections.deliver([(b"reply", SERVER)])
    assert (future.done(), driver.session.updates, len(transport.sent)) == (True, 1, 2)
    await settle()
    assert transport.sent == [[b"request"], [b"ack"], [b"ack"]]


async def test_beacon_is_answered_without_waiting_for_a_timer(driver, transport):
    driver.on_discovery((b"beacon", SERVER))
    await settle()
    assert transport.sent == [[b"ack"]]


async def test_timer_runs_once_when_it_is_due(driver):
    driver.session.timer_at = 2 * SECOND
    await anyio.sleep_until(1)
    driver.wake()
    await anyio.sleep_until(9)
    assert driver.session.timers == [2 * SECOND]


async def test_output_and_timers_of_a_borrower_are_taken_over(driver, transport):
    driver.session.output, driver.session.timer_at = [(SERVER, b"later")], 0
    driver.resume([(SERVER, b"unsent")])
    await settle()
    driver.wake()
    await settle()
    assert (transport.sent, len(driver.session.timers)) == ([[b"unsent", b"later"]], 1)


async def test_cancelled_call_is_detached_and_its_outcome_is_kept(driver, transport):
    for call in 1, 2:
        with anyio.move_on_after(1):
            await driver.call(lambda now, call=call: call)
        await settle()
    driver.detach(1)
    assert (driver.session.detached, transport.sent) == ([1, 2], [[b"cancel"]] * 2)
    assert isinstance(driver.left, OutcomeUnknown)


async def test_attempt_of_a_cancelled_call_is_ended_once(driver):
    errors = []
    submit(driver, 1, SimpleNamespace(owner=SimpleNamespace(end=lambda _, e: errors.append(e))))
    driver.detach(1)
    driver.stop()
    assert [*map(type, errors)] == [OutcomeUnknown]


async def test_caller_that_retries_an_overload_does_not_starve_the_turns(driver, transport):
    def overloaded(now):
        raise Overloaded("full")

    submit(driver, 1)
    for _ in range(5):
        with pytest.raises(Overloaded):
            await driver.call(overloaded)
    assert transport.sent == [[b"request"]]


async def test_each_datagram_takes_its_own_connection(driver, transport, connections):
    session, opening, ended = driver.session, Dialed(SERVER, 1), Dialed(SERVER, 0)
    session.has_dialed, session.closed = True, [ended]
    session.output = [(opening, b"a"), (SERVER, b"b"), (ended, b"c"), (opening, b"d")]
    driver.wake()
    await settle()
    assert connections.sent == [(opening, [b"a", b"d"], True), (ended, [b"c"], False)]
    assert (transport.sent, connections.closed) == ([[b"b"]], [ended])


async def test_closing_fails_the_calls_and_opens_no_connection_to_say_goodbye(driver, connections):
    driver.session.has_dialed, driver.session.linked_address = True, Dialed(SERVER, 1)
    future = driver.track(1, 0)
    driver.close()
    assert isinstance(future.result().error, NoServer)
    assert connections.sent == [(driver.session.linked_address, [b"goodbye"], False)]


async def test_forked_child_does_not_say_goodbye(driver, transport, monkeypatch):
    monkeypatch.setattr(driver_module, "process_key", lambda: -1)
    driver.close()
    assert transport.sent == []


async def test_failed_transport_is_reported_and_not_used_again(driver, transport, caplog):
    driver.session.output = [(SERVER, b"fatal")]
    future = driver.track(1, 0)
    await settle()
    assert isinstance(future.result().error, NoServer)
    assert (type(driver.failure), type(driver.failure.__cause__)) == (PluginError, RuntimeError)
    assert "the client's transport failed: RuntimeError('broken')" in caplog.messages
    driver.close()
    assert (transport.sent, driver.lend_socket()) == ([], None)


async def test_socket_of_the_current_link_is_lent(driver, transport, connections):
    assert driver.lend_socket() == (SERVER, transport)
    dialed = driver.session.linked_address = Dialed(SERVER, 1)
    assert driver.lend_socket() == (dialed, connections)
    driver.session.linked_address = None
    assert driver.lend_socket() is None


async def test_replaced_session_loses_its_connections(driver, connections):
    old = driver.session
    assert driver.replace_session() is driver.session is not old
    assert connections.closed == ["all"]


@pytest.mark.parametrize("is_refusing", [False, True])
@pytest.mark.parametrize("is_dialed", [False, True])
async def test_address_has_one_probe_at_a_time(
    driver, transport, connections, is_dialed, is_refusing
):
    address, prober = (Dialed(SERVER, 1), connections) if is_dialed else (SERVER, transport)
    driver.session.to_probe, prober.is_refusing = [address], is_refusing
    for _ in range(3):  # A probe takes a second, so the second one is skipped.
        driver.session.timer_at = 0
        driver.resume(())
        await anyio.sleep(0.6)
    assert (prober.probed, driver.session.refused) == ([address] * 2, [address] * is_refusing)
    await anyio.sleep(1)
    assert transport.sent == [[b"hello"]] * 2 * is_refusing


async def test_each_warning_is_logged_once_and_only_the_latest_are_kept(driver, caplog):
    notices = [Notice("key", SERVER, "x" * number) for number in range(NOTICED_MAX + 1)]
    driver.session.notices = [notices[0], *notices]
    driver.wake()
    await settle()
    assert [*driver.warnings] == notices[1:]
    assert caplog.messages[:2] == ["127.0.0.1:1: key", "127.0.0.1:1: x"]
    assert len(caplog.messages) == len(notices)


async def test_loss_of_all_servers_is_logged(driver, caplog):
    driver.session.connection_state = ConnectionState(None, None, reached=False)
    for _ in range(2):
        await anyio.sleep(60)
        driver.wake()
    await settle()
    assert caplog.messages == ["no server of the cluster 'shop' answers"]


def test_plugin_error_is_logged_with_its_traceback(caplog):
    error = RuntimeError("broken")
    driver_module.log_plugin_error("the discovery failed", error)
    assert caplog.messages == ["the discovery failed: RuntimeError('broken')"]
    assert caplog.records[0].exc_info[1] is error
