"""Counts the words in nested lists of texts, with a message for each."""

import json

import guesthand


def handle(message: guesthand.Message) -> object:
    if ended := message.ended_cohort:
        words = sum(member.json() or 0 for member in guesthand.cohort_members(ended["id"]))
        return f"{words} words, {ended['dead']} of {ended['total']} parts failed"
    part = message.json()
    if isinstance(part, str):
        return len(part.split())
    cohort = message.cohort or guesthand.open_cohort(message.queue, message.job, name="words")
    for inner in part:
        guesthand.send(message.queue, message.job, json.dumps(inner), cohort=cohort)
    return None if message.cohort else cohort
