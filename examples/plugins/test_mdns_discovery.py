from mdns_discovery import open_mdns

from distinv.testing import DiscoverySuite

TestMdns = DiscoverySuite.of(open_mdns)
