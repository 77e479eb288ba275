"""Writes the keys and files that the handler needs, in CPython."""
import sqlite3
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from PIL import ImageFont

keys = rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP256R1())
pems = [key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) for key in keys]
Path("pems.py").write_text(f"rsa, ec = {pems}")
Path("files/font.ttf").write_bytes(ImageFont.load_default(9).font_bytes)
sqlite3.connect("files/rates.db").executescript("CREATE TABLE rates AS SELECT 19 AS rate")
