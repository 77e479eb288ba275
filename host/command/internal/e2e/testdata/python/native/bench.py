"""For make bench. A message, or CPython's argument, names a module and how often its job runs."""
import sys
import time

from handler import modules


def repeat(text):
    name, count = text.split()
    job = modules["use_" + name].job
    for _ in range(int(count)):
        job()


def handle(message):
    repeat(message.text)


if __name__ == "__main__":
    began = time.process_time()
    repeat(sys.argv[1])
    print(time.process_time() - began)
