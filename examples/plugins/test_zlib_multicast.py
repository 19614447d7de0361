from zlib_multicast import Compressed

from distinv.testing import MulticastSuite

TestCompressed = MulticastSuite.of(Compressed)
