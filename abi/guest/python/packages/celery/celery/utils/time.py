"""The backoff of autoretry_for."""

import os


def get_exponential_backoff_interval(factor: int, retries: int, maximum: int, full_jitter: bool = False) -> int:
    seconds = max(0, int(min(maximum, factor * 2 ** min(retries, 64))))
    # With the module random, each message would pay for a new seed.
    return int.from_bytes(os.urandom(8)) % (seconds + 1) if full_jitter else seconds
