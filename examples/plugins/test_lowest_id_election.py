from lowest_id_election import LowestId

from distinv.testing import ElectionSuite

TestLowestId = ElectionSuite.of(LowestId)
