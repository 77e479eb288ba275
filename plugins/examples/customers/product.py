"""What the backend of a product does for its customers, with the host in config.toml:

    export STORE_KEY=$(openssl rand -hex 32) GUESTHAND_TOKEN=$(openssl rand -hex 32)
    guesthand sdk --lang python
    guesthand run &
    API_KEY=first python3 product.py draft acme ./acme    # the customer has uploaded a folder
    API_KEY=first python3 product.py publish acme ./acme
    python3 product.py event acme "order 1 is paid"
    python3 product.py daily acme Europe/Paris
    API_KEY=second python3 product.py rotate acme
    python3 product.py report acme
    python3 product.py leave acme
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from guesthand.client import Client, ClientError

hosts = Client()


def job_of(customer: str) -> str:
    return f"hook-{customer}"


def build(upload: Path) -> tuple[bytes, str]:
    """Returns the module and the sidecar of a customer's folder, or ends with what the customer's editor would show."""
    sidecar = upload / "handler.toml"
    if sidecar.is_symlink():  # it could lead to a file of this machine
        sys.exit("handler.toml must not be a link")
    with tempfile.TemporaryDirectory() as work:
        module = Path(work, "handler.wasm")
        command = ["guesthand", "build", "--json", "--root", str(upload), str(upload / "handler.js"), "-o", str(module)]
        built = subprocess.run(command, capture_output=True, text=True, check=False)
        if built.returncode:
            errors = json.loads(built.stdout or "{}").get("errors", [])
            sys.exit("\n".join("{file}, line {line}: {message}".format(**error) for error in errors) or built.stderr)
        return module.read_bytes(), sidecar.read_text()


def draft(customer: str, folder: str) -> None:
    """The editor's button "Test". The customer's server gets no request."""
    module, sidecar = build(Path(folder))
    trial = hosts.try_draft(
        job_of(customer), module, "a test", answers=[{"status": 200}], sidecar=sidecar,
        secrets={"API_KEY": os.environ["API_KEY"]}, plan="basic", customer=customer,
    )
    print(trial["outcome"], trial["result"] or trial["error"])
    for request in trial["requests"]:
        print(request["method"], request["url"])


def publish(customer: str, folder: str) -> None:
    module, sidecar = build(Path(folder))
    done = hosts.deploy(
        job_of(customer), module, sidecar=sidecar, secrets={"API_KEY": os.environ["API_KEY"]}, plan="basic",
        customer=customer,
    )
    print(f"version {done['version']} of {done['job']} serves")


def event(customer: str, text: str) -> None:
    print(hosts.wait(hosts.send("events", job_of(customer), text)).text)


def daily(customer: str, timezone: str) -> None:
    schedule = hosts.set_schedule(
        f"daily-{customer}", "events", job_of(customer), "a new day", cron="0 6 * * *", timezone=timezone
    )
    print("next:", *schedule["upcoming"])


def rotate(customer: str) -> None:
    hosts.set_secrets(job_of(customer), {"API_KEY": os.environ["API_KEY"]})
    print("secrets:", *hosts.secrets(job_of(customer)))


def report(customer: str) -> None:
    for line in hosts.logs(customer=customer)["items"]:
        print(line["time"], line["text"])
    total = hosts.usage(customer=customer)["total"]
    print(f"this month: {total['runs']} runs, {total['cpu_ms']:.0f} ms")


def leave(customer: str) -> None:
    print("erased:", *hosts.erase_customer(customer)["handlers"])


STEPS: list[Callable[..., None]] = [draft, publish, event, daily, rotate, report, leave]
ACTIONS = {step.__name__: step for step in STEPS}

if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[1] not in ACTIONS:
        sys.exit(__doc__)
    try:
        ACTIONS[sys.argv[1]](*sys.argv[2:])
    except ClientError as error:
        sys.exit(str(error))
