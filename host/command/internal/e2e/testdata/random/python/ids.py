"""Sets packages up as applications do, and reports their ids for each message."""

import os
import random
import urllib.request
import uuid

import bson
import openai
import redis
import sentry_sdk
import ulid
from opentelemetry.sdk.trace import TracerProvider

print("the module starts")
sentry_sdk.init(dsn="", default_integrations=False)
sentry_sdk.get_traceparent()
pools = [redis.Redis().connection_pool for _ in range(2)]
client = openai.OpenAI(api_key="none", base_url=os.environ["COLLECTOR"])
provider = TracerProvider()
generator = random.Random()


def pool_id() -> str:
    """An id has only 32 bits, so two are joined."""
    for pool in pools:
        pool._checkpid()
    return "".join(pool._pool_id for pool in pools)


makers = {
    "uuid": uuid.uuid4,
    "ulid": ulid.ULID,
    "bson": bson.ObjectId,
    "random": lambda: generator.getrandbits(96),
    "openai": client._idempotency_key,
    "opentelemetry": provider.id_generator.generate_trace_id,
    "sentry": lambda: sentry_sdk.tracing_utils.PropagationContext().trace_id,
    "(sentry)": lambda: sentry_sdk.get_traceparent()[:32],
    "(redis)": pool_id,
}


def handle(message: object) -> None:
    lines = [f"{name} {make()}" for name, make in makers.items() for _ in range(int(os.environ["EACH"]))]
    urllib.request.urlopen(os.environ["COLLECTOR"], "\n".join(lines).encode())
