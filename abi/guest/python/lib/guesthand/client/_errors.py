"""The errors of the client."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._values import Sent


class ClientError(Exception):
    """The base of the client's errors."""

    code = ""  # the same word as in the other languages
    sent: Sequence[Sent] = ()  # after send_many: the messages that it has tried
    added = 0  # after add_members: how many messages, from the first on, the host has confirmed


class Invalid(ClientError):
    """An argument is wrong."""

    code = "invalid"


class Unauthorized(ClientError):
    """The token is missing or wrong."""

    code = "unauthorized"


class Forbidden(ClientError):
    """The token lacks the role, queue or job."""

    code = "forbidden"


class NotFound(ClientError):
    """The queue, message or cohort does not exist."""

    code = "not_found"


class Conflict(ClientError):
    """The message has ended, the cohort is sealed, or the host keeps no ledger."""

    code = "conflict"


class TooLarge(ClientError):
    """A payload, request or cohort is over its limit."""

    code = "too_large"


class Unsupported(ClientError):
    """The broker cannot do this."""

    code = "unsupported"


class Refused(ClientError):
    """A module does not start, or it or a schedule is beyond its plan."""

    code = "refused"


class Unavailable(ClientError):
    """No confirmation came. The request may have been carried out."""

    code = "unavailable"
    _lasting = False  # no repeat would help


class BadAnswer(ClientError):
    """The answer is not that of a host."""

    code = "bad_answer"


class Timeout(ClientError):
    """The message or cohort has not ended in time. It goes on."""

    code = "timeout"


class Failed(ClientError):
    """The awaited message has ended without a result."""

    code = "failed"


BY_STATUS = {
    400: Invalid, 401: Unauthorized, 403: Forbidden, 404: NotFound, 409: Conflict, 413: TooLarge, 422: Unsupported,
    429: Unavailable,
}
BY_CODE = {kind.code: kind for kind in BY_STATUS.values()}
