"""python send.py COUNT PAYLOAD sends tasks to Celery."""

import json
import os
import sys

from celery import Celery

app = Celery(broker=os.environ["BROKER"])
for _ in range(int(sys.argv[1])):
    app.send_task("receipt", kwargs=json.loads(sys.argv[2]))
