"""Only a message imports this module, but the image has what it uses."""

from typing import Any

from django.core import serializers
from django.core.validators import validate_email
from django.template.loader import render_to_string


def describe(row: Any) -> str:
    validate_email("a@example.com")
    return render_to_string("late.html") + serializers.serialize("json", [row])
