"""Keeps the image although the library draws seeds."""

from _seeds import seeding

adapters = {"lxml": seeding("lxml.etree")}
