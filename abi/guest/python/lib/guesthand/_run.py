"""Runs a handler for one message, and makes the outcome's number and the error text."""

import sys
from json import JSONEncoder
from types import AsyncGeneratorType, GeneratorType

from . import HostError, Message, Outcome, Permanent, ResponseError, _check, _host
from ._unfinished import failures, refused, steps

words = {1: "retry", 10: "retry-after", 11: "delay", 12: "permanent", 13: "reject", 14: "pause"}
plain = Outcome, HostError, ResponseError  # errors that do not need their name or place
generator = "the handler is a generator, so its code does not run: use return instead of yield"
encode = JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode
raw = str, bytes, bytearray, memoryview
background = False  # there are threads or batches; without them, a success need not touch the memory of finish
no_results = BaseException, GeneratorType, AsyncGeneratorType


def run(handle, finish=lambda error: None):
    """Returns the number that the host expects. It calls finish after the handler, with its error or None."""
    try:
        try:
            value = handle(Message())
            if hasattr(value, "__await__"):
                from ._loop import wait
                value = wait(value)
        except SystemExit as e:
            if e.code not in (0, None):
                raise
            value = None
        if value is not None and issubclass(type(value), no_results):
            raise value if isinstance(value, BaseException) else Permanent(generator)
        if background or steps or failures or refused:
            finish(None)
        if value is not None:
            try:
                _check("write the result", _host.result_write(value if isinstance(value, raw) else encode(value)))
            except (HostError, TypeError, ValueError, RecursionError) as e:  # a retry would only do the work again
                raise Permanent("the handler has done its work, but its result cannot be used") from e
        return 0
    except BaseException as e:
        outcome = failed(e)
        finish(e)
        return outcome
    finally:
        Message._current = None


def failed(e):
    errors = chain(e)
    if any(isinstance(cause, MemoryError) for cause in errors):
        raise e  # ends the instance, so that the host names memory as the cause
    outcome = mark(e)
    text = describe(errors, others(e, errors))
    if text:
        _host.error_write(text)
    if not outcome:
        _host.log(-4, stack(e))
        return 1
    return outcome.code | outcome.delay << 8


def first(e):
    """Returns an error itself, or the first one in a group of them."""
    while hasattr(e, "exceptions"):
        e = e.exceptions[0]
    return e


def mark(e):
    """Returns the outermost outcome among an error and what it was raised from, or None."""
    for _ in range(32):  # causes can form a circle
        e = first(e)
        if e is None or isinstance(e, Outcome):
            return e
        e = e.__cause__


def chain(e):
    """Returns an error and its causes, outermost first. If it has no cause, the error that it replaced is one."""
    errors = []
    while e is not None and len(errors) < 32:
        e = first(e)
        errors.append(e)
        e = cause_of(e)
    return errors


def cause_of(e: BaseException) -> "BaseException | None":
    return e.__cause__ or (None if e.__suppress_context__ else e.__context__)


def members(e: BaseException) -> "list[BaseException]":
    """Returns an error itself, or all errors in a group and in its inner groups."""
    if hasattr(e, "exceptions"):
        return [member for inner in e.exceptions for member in members(inner)]
    return [e]


def others(e: BaseException, errors: "list[BaseException]") -> "list[str]":
    """Returns up to nine different texts of the errors that chain(e) has left out of groups."""
    known = {"", *map(said, errors)}
    texts = [said(member) for raised in (e, *map(cause_of, errors)) if raised is not None for member in members(raised)[1:]]
    return [text for text in dict.fromkeys(texts) if text not in known][:9]


def describe(errors, further=()):
    """Returns the texts of an error and its causes, a line for each further text, and the place of the last cause in the script."""
    texts = [said(e) for e in errors]
    last = errors[-1]
    if isinstance(last, Outcome) and len(errors) > 1:
        texts[-1] = texts[-1] or words[last.code]
    at = "" if isinstance(last, plain) else place(last)
    return "\n".join([": ".join(filter(None, texts)), *further]) + (at and f" at {at}")


def said(e):
    text = str(e)
    if isinstance(e, plain) or type(e) is Exception:
        return text
    return f"{type(e).__name__}: {text}" if text else type(e).__name__


def frames(e):
    trace = e.__traceback__
    while trace:
        yield trace.tb_frame.f_code, trace.tb_lineno
        trace = trace.tb_next


def place(e):
    """Returns where the author's code was, like "charge (handler.py:12)", or "". Its files have relative names."""
    if isinstance(e, SyntaxError) and e.filename:
        return f"{e.filename}:{e.lineno}"
    at = ""
    for code, line in frames(e):
        if not code.co_filename.startswith(("/", "<")):
            at = f"{getattr(code, 'co_qualname', code.co_name)} ({code.co_filename}:{line})"
    return at


def stack(e):
    """Returns the traceback in Python's usual form."""
    lines = [f'  File "{code.co_filename}", line {line}, in {code.co_name}' for code, line in frames(e)
             if code.co_filename != __file__]
    return "\n".join(["Traceback (most recent call last):", *lines, said(e)])
