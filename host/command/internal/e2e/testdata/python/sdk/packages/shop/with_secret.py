import os

VALUE = os.environ.get("KEY")
