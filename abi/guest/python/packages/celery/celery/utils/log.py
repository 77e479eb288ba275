"""All loggers write to the host's log, which adds the job and the message's id."""

from logging import getLogger

get_logger = get_task_logger = getLogger
