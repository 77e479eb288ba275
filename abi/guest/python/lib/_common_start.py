"""The part of the start that all handlers of a host share. _main follows it for each handler.

Nothing here may read a setting, the clock, random numbers or a file, or write to the log: the host would then start
each handler by itself. abi/ABI.md has the rules."""

import _adapters  # noqa: F401
import _draws  # noqa: F401
import _ending  # noqa: F401
import _files  # noqa: F401
import _first_use  # noqa: F401
import _image
import _library  # noqa: F401
import _log_files  # noqa: F401
import _packages  # noqa: F401

_image.settle()  # so that a handler's start changes few of the shared pages
