"""Spends its time in known shares."""

import textwrap
import time


def work(rounds):
    for _ in range(rounds):
        textwrap.wrap("some words " * 20)


def heavy():
    work(200)


def light():
    work(50)


def prepare():
    work(50)


def zögern():
    time.sleep(0.05)


prepare()


def handle(message):
    while message.payload == b"forever":
        heavy()
    heavy()
    light()
    zögern()
