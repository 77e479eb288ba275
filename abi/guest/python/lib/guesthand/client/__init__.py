"""Lets an application send messages to guesthand hosts, get their results, and manage schedules and handlers:

    from guesthand.client import Client

    jobs = Client()  # reads GUESTHAND_URL and GUESTHAND_TOKEN
    sent = jobs.send("default", "resize", {"image": 7})
    result = jobs.wait(sent).json()

Handlers do not need it: they call guesthand.send. Times are in seconds.
"""

from ._client import Client
from ._errors import (
    BadAnswer,
    ClientError,
    Conflict,
    Failed,
    Forbidden,
    Invalid,
    NotFound,
    Refused,
    Timeout,
    TooLarge,
    Unauthorized,
    Unavailable,
    Unsupported,
)
from ._fake import FakeClient, Recorded
from ._values import Cohort, Member, Message, Progress, Result, Sent, Status, Tree, TreeFailure

__all__ = [
    "BadAnswer", "Client", "ClientError", "Cohort", "Conflict", "Failed", "FakeClient", "Forbidden", "Invalid",
    "Member", "Message", "NotFound", "Progress", "Recorded", "Refused", "Result", "Sent", "Status", "Timeout",
    "TooLarge", "Tree", "TreeFailure", "Unauthorized", "Unavailable", "Unsupported",
]
