"""Runs the tests of the library that the message names, and compares the failures with known/LIBRARY.txt. Each
line there is "fail" or "skip" and a pattern for tests or files. The comment above it has the reason."""
# ruff: noqa: F401 (the tests import these packages)
import collections
import fnmatch
import importlib
import os
import sys
import zipfile
from pathlib import Path
from unittest import mock

import certifi
import cryptography
import dateutil
import dirty_equals
import inline_snapshot
import lxml
import pretend
import psycopg2
import pydantic
import pytest
import pytest_mock


class Judge:
    def __init__(self, library):
        lines = [line.partition(" ") for line in Path(f"/known/{library}.txt").read_text().splitlines()]
        self.patterns = {kind: [pattern for word, _, pattern in lines if word == kind] for kind in ("fail", "skip")}
        self.unused = set(self.patterns["fail"])
        self.outcomes = {}
        self.surprises = []

    def matching(self, kind, name):
        return {pattern for pattern in self.patterns[kind] if fnmatch.fnmatchcase(name, "*" + pattern)}

    def pytest_ignore_collect(self, collection_path):
        return bool(self.matching("skip", str(collection_path))) or None

    def pytest_collection_modifyitems(self, items):
        self.outcomes |= {item.nodeid: "skipped" for item in items if self.matching("skip", item.nodeid)}
        items[:] = [item for item in items if item.nodeid not in self.outcomes]

    def pytest_runtest_logreport(self, report):
        if report.when == "call" or not report.passed:
            self.outcomes[report.nodeid] = report.outcome
        if report.failed:
            known = self.matching("fail", report.nodeid)
            self.unused -= known
            if not known:
                self.surprises.append(f"{report.nodeid}: {report.longreprtext[-600:]}")

    pytest_collectreport = pytest_runtest_logreport


def skip_missing_vectors(name="cryptography_vectors"):
    vectors = importlib.import_module(name)
    plain = vectors.open_vector_file

    def open_or_skip(file, mode):
        try:
            return plain(file, mode)
        except FileNotFoundError:
            if "PYTEST_CURRENT_TEST" in os.environ:
                pytest.skip("collect.py leaves out large vectors")
            return open(os.devnull, mode)  # they are a test's parameters

    vectors.open_vector_file = open_or_skip


def handle(message):
    library, *arguments = message.text.split()
    zipfile.ZipFile(f"/suites/{library}.zip").extractall("/tmp/suite")
    os.chdir("/tmp/suite")
    sys.path.append("/tmp/suite")
    os.environ.update(PYTEST_DISABLE_PLUGIN_AUTOLOAD="1", PSYCOPG2_TESTDB_HOST="main", PSYCOPG2_TEST_FAST="1")
    sys.modules["hypothesis"] = mock.MagicMock()  # pydantic-core's conftest.py imports it
    if library == "cryptography":
        sys.modules["mmap"] = mock.MagicMock()  # its conftest.py asks whether malloc can fail
        skip_missing_vectors()
    if library == "lxml":
        Path("src/suite/__init__.py").write_text("from lxml import *")
        Path("src/suite/html/__init__.py").touch()
        lxml.__path__.append("/tmp/suite/src/suite")
    judge = Judge(library)
    without = [f"-pno:{name}" for name in ("faulthandler", "cacheprovider", "logging", "doctest", "subtests")]
    status = pytest.main([*arguments, *without, "-qq", "--capture=sys", "--assert=plain", "--tb=native", "--no-summary",
                          "--basetemp=/tmp/pytest", "--maxfail=200", "--continue-on-collection-errors"],
                         [judge, pytest_mock])
    assert status in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED), status
    mended = [f"{pattern} does not fail" for pattern in sorted(judge.unused)]
    return {**collections.Counter(judge.outcomes.values()), "surprises": judge.surprises + mended}
