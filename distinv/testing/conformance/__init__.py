"""Conformance suites that plugin authors run against their plugins (docs/extend/plugins.md).

Each extension point has one suite, a pytest class. Call its `of` method to test a factory::

    from distinv.testing import ElectionSuite
    from lowest_load_election import LowestLoad

    TestLowestLoad = ElectionSuite.of(LowestLoad)

Each test checks one requirement, which its docstring states. A failure message describes the
inputs and the plugin's response.
"""
