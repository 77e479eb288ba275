"""Uses Pillow and Django where they meet what a handler lacks. A message is an expression."""

import contextlib
import io
import os
import pathlib

import django
from django.conf import settings
from django.core.files.move import file_move_safe
from django.core.management import get_commands
from django.template.loader import render_to_string
from PIL import Image, ImageCms

import guesthand

settings.configure(INSTALLED_APPS=["django.contrib.messages", "django.forms"], TEMPLATES=[
    {"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True, "DIRS": ["/templates"]}])
django.setup()
picture = Image.new("RGB", (1, 1))


def careless(function, *args, **named):
    guesthand.call("run_strict")
    with contextlib.suppress(Exception):
        function(*args, **named)
    return "done"


def read(head):
    Image.open(io.BytesIO(head.ljust(64, b"\0"))).load()


def save(**named):
    picture.save(io.BytesIO(), **named)


def name_is_reserved():
    """Reports whether the name of an upload exists by the time that Django renames the file."""
    seen = []
    rename = os.rename
    os.rename = lambda old, new: (seen.append(os.path.exists(new)), rename(old, new))
    pathlib.Path("/tmp/upload").write_text("content")
    file_move_safe("/tmp/upload", "/tmp/stored")
    return seen, pathlib.Path("/tmp/stored").read_text()


def handle(message):
    return str(eval(compile(message.text, "message.py", "eval")))


used = ImageCms, get_commands, render_to_string  # by the messages
