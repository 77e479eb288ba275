"""Says what to use in place of asyncpg."""

from _patch_psycopg2 import driver_in_c

adapters = {"asyncpg": driver_in_c}
