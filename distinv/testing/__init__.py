"""Test tools for plugin authors and application developers.

Use the conformance suites and `simulate` to test a plugin (docs/extend/plugins.md). To test an
application, use `MemoryCluster`, `jumping_clock` or `ServerProcesses` (docs/use/testing.md).
pytest loads the fixtures in `distinv.testing.pytest_plugin` automatically.

Names are imported on first use, so that this package can be imported without pytest or trio.
"""

from typing import TYPE_CHECKING

from distinv._util.lazy_exports import export_lazily

if TYPE_CHECKING:
    from distinv.testing.clock import jumping_clock as jumping_clock
    from distinv.testing.cluster import MemoryCluster as MemoryCluster
    from distinv.testing.cluster import MemoryServer as MemoryServer
    from distinv.testing.conformance.discovery import DiscoverySuite as DiscoverySuite
    from distinv.testing.conformance.election import ElectionSuite as ElectionSuite
    from distinv.testing.conformance.multicast import MulticastSuite as MulticastSuite
    from distinv.testing.conformance.shared_log import SharedLogSuite as SharedLogSuite
    from distinv.testing.conformance.storage import StorageSuite as StorageSuite
    from distinv.testing.conformance.transport import TransportSuite as TransportSuite
    from distinv.testing.processes import ServerProcess as ServerProcess
    from distinv.testing.processes import ServerProcesses as ServerProcesses
    from distinv.testing.simulator.simulation import Outcome as Outcome
    from distinv.testing.simulator.simulation import simulate as simulate
    from distinv.testing.steering import FaultControl as FaultControl
    from distinv.testing.virtual_loop import jumping_loop as jumping_loop
else:
    _EXPORTS = {
        "distinv.testing.clock": "jumping_clock",
        "distinv.testing.cluster": "MemoryCluster MemoryServer",
        "distinv.testing.conformance.discovery": "DiscoverySuite",
        "distinv.testing.conformance.election": "ElectionSuite",
        "distinv.testing.conformance.multicast": "MulticastSuite",
        "distinv.testing.conformance.shared_log": "SharedLogSuite",
        "distinv.testing.conformance.storage": "StorageSuite",
        "distinv.testing.conformance.transport": "TransportSuite",
        "distinv.testing.processes": "ServerProcess ServerProcesses",
        "distinv.testing.simulator.simulation": "Outcome simulate",
        "distinv.testing.steering": "FaultControl",
        "distinv.testing.virtual_loop": "jumping_loop",
    }
    export_lazily(globals(), _EXPORTS)
