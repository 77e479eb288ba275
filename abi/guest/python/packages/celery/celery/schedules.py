"""Lets settings name schedules. Only `celery beat` reads them, which is a producer and keeps running where it is."""

from typing import Any


class schedule:
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self.args, self.kwargs = args, kwargs


crontab = solar = schedule
