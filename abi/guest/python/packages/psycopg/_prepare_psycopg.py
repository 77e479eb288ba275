"""Does what the first statements of each message would do."""

from _libpq.rehearsal import rehearse

prepare = rehearse
