"""Keeps the image although the library draws seeds."""

from _seeds import seeding

adapters = {"nh3": seeding("nh3.nh3")}
