"""Keeps the image although the library draws seeds."""

from _seeds import seeding

adapters = {"bcrypt": seeding("bcrypt._bcrypt")}
