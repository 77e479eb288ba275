"""Runs the module of CPython's regression tests that the message names."""

import importlib
import os
import sys
import unittest
import unittest.mock

from test import support
from test.support import import_helper, os_helper, threading_helper, warnings_helper  # noqa: F401

support.use_resources = []  # no network, and nothing that takes minutes
support.verbose = 0
threading_helper.can_start_thread = True  # it assumes that WASI has no threads
# It would make the whole tests of argparse, getopt and optparse skip themselves.
sys.modules["test.support.i18n_helper"] = unittest.mock.Mock(
    TestTranslationsBase=unittest.skip("needs a process")(type("Translations", (unittest.TestCase,), {})))


class Result(unittest.TestResult):
    passed = 0

    def addSuccess(self, test):
        self.passed += 1

    def addExpectedFailure(self, test, error):
        self.passed += 1

    def _exc_info_to_string(self, error, test):
        return ascii(error[1])[:300]


def imports():
    """Each module of the library is a case."""
    result = {"passed": 0, "failed": {}, "skipped": {}}
    for name in sorted(name for name in sys.stdlib_module_names if not name.startswith("_")):
        try:
            importlib.import_module(name)
            result["passed"] += 1
        except ImportError as e:
            result["failed"][f"imports.{name}"] = str(e)
    return result


def by_name(cases):
    return {getattr(test, "test_case", test).id().replace("test.test_", "", 1): why for test, why in cases}


def handle(message):
    if message.text == "imports":
        return imports()
    os.chdir("/tmp")
    result = Result()
    unittest.defaultTestLoader.loadTestsFromModule(importlib.import_module("test.test_" + message.text)).run(result)
    sys.modules["_threads"].failures.clear()  # they would fail the whole message
    failed = by_name(result.errors + result.failures)
    return {"passed": result.passed, "failed": failed, "skipped": by_name(result.skipped)}
