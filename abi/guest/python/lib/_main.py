"""Connects the standard library to the host, imports the script, and runs its function `handle` for each message."""

import gc
import os
import sys

import _adapters
import _draws
import _ending
import _files  # replaces open, before the script uses it
import _folders
import _guesthand as host
import _image
import _library
import _log_files
import _packages
import _threads
from _importer import adapt
from guesthand import _run


def adapt_logging(logging):
    """Sends log lines to the host, which decides by their level which ones to show."""

    class Handler(logging.Handler):
        def emit(self, record):
            host.log(min(8, (record.levelno - logging.INFO) * 2 // 5), self.format(record))

    _ending.watch_handlers(logging)
    _log_files.adapt_logging(logging, Handler)
    logging.root.addHandler(Handler())
    logging.root.setLevel(logging.DEBUG)
    # Their debug lines cost more than their work, and hold bodies. They are off until the script sets a level.
    noisy = [logging.getLogger(name) for name in "boto3 botocore s3transfer urllib3 openai anthropic stripe fontTools PIL".split()]
    quiet = logging.DEBUG + 1
    for logger in noisy:
        logger.setLevel(quiet)

    def set_level(level):
        for logger in noisy:
            if logger.level == quiet:
                logger.setLevel(logging.NOTSET)
        logging.Logger.setLevel(logging.root, level)

    logging.root.setLevel = set_level


def adapt_asyncio(asyncio):
    class Policy(asyncio.events.BaseDefaultEventLoopPolicy):
        def _loop_factory(self):
            from guesthand._loop import Loop
            return Loop()

    asyncio.set_event_loop_policy(Policy())
    from guesthand import _tasks
    _tasks.adapt(asyncio)


def adapt_sockets(socket):
    import _sockets
    _sockets.adapt(socket)


def report(kind, e, trace):
    """Replaces the interpreter's report of an error that ends the instance."""
    if _run.Message._current:  # the script or another hook has called it, and the instance goes on
        return sys.__excepthook__(kind, e, trace)
    text = _run.describe(_run.chain(e))
    if host.error_write(text) < 0:  # no message has started
        sys.stderr.write(text + "\n")


def load():
    """Returns the script's function handle."""
    script = host.attribute("section.guesthand.script.name")
    if not isinstance(script, bytes):
        raise Exception("this is the Python runtime without a script: guesthand build attaches one")
    function = _adapters.find(__import__(script.decode()))
    if not callable(function):
        raise Exception("the script has no function handle: def handle(message): ...; "
                        "build --handler names a function for AWS Lambda")
    if getattr(getattr(function, "__code__", None), "co_flags", 0) & (32 | 512):
        raise Exception(_run.generator)
    return function


def start():
    """Runs the top level, and returns the handler."""
    thresholds = gc.get_threshold()
    gc.set_threshold(50_000)  # imports make many objects and little garbage
    handle = load()
    if not _threads.worker:
        _draws.report_so_far()
        if not isinstance(host.attribute("start.imageless"), bytes):  # or each message would pay for the preparations
            _packages.preload()
        _threads.run_ready()
        _threads.warn_of_timers()
        _draws.report()
    if gc.get_threshold()[0] == 50_000:
        gc.set_threshold(*thresholds)
    if getattr(getattr(handle, "__code__", None), "co_flags", 0) & 128:  # it is async, and each message needs the loop
        import guesthand._loop
    settle()
    return handle


def finish(error):
    if error is None:
        _ending.after_success()
    else:
        _ending.after_failure(error, hooked=sys.excepthook is not report)


def run():
    _draws.renew()
    outcome = _run.run(handle, finish)
    sys.stdout.flush()
    return outcome


_folders.load()
host.cancel = os.close  # the id of a request is also a file descriptor
sys.excepthook = report
sys.stdout.reconfigure(line_buffering=True)
adapt.update({"asyncio": adapt_asyncio, "logging": adapt_logging, "socket": adapt_sockets})
if host.attribute("start.instances") == b"reuse":
    import _prefixes
    _prefixes.watch()
_library.install()
settle = _image.settle  # the host calls it again after the samples
if _threads.worker:
    import _worker
    run = _worker.Worker(start).run
elif isinstance(host.attribute("section.python.survey"), bytes):
    run = __import__("_survey").start(load)
else:
    handle = start()
