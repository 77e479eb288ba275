"""Keeps botocore from asking for a machine's credentials."""

import os
from types import ModuleType

from _packages import Execute


def botocore(module: ModuleType, execute: Execute) -> None:
    """Without credentials, as in a build, it would ask EC2's metadata service, and fail when the host refuses."""
    os.environ.setdefault("AWS_EC2_METADATA_DISABLED", "true")
    execute(module)


adapters = {"botocore": botocore}
