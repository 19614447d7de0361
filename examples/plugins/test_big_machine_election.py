from big_machine_election import BigMachine

from distinv.testing import ElectionSuite

TestBigMachine = ElectionSuite.of(BigMachine)
