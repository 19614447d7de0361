from unix_transport import open_unix

from distinv.testing import TransportSuite

TestUnix = TransportSuite.of(open_unix)
