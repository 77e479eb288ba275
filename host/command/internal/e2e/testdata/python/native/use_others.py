import datetime
import io
import os
import pickle
import sqlite3

import jiter
import nh3
import orjson
import regex
import rpds
from errors import error
from PIL import Image, ImageFont

# All this must keep the image.
word = regex.compile(r"(?P<w>\p{Lu}\p{Ll}+){e<=1}")
font = ImageFont.truetype("files/font.ttf", 40, layout_engine=ImageFont.Layout.BASIC)
rates = sqlite3.connect("files/rates.db")
early = [nh3.clean("<b onclick=x>a</b><script>b</script>"), jiter.from_json(b'{"a": [1, "b', partial_mode=True),
         orjson.loads('{"a": 1}')]
shelf = rpds.HashTrieMap(a=1)


def use():
    yield early, word.search("Ärger").groupdict(), error(regex.compile, "("), sorted(shelf.insert("b", 2).items())
    yield orjson.dumps([2**63, "é茶", datetime.datetime(2040, 1, 2)])
    yield orjson.loads("[9000000000, 1.5]"), error(orjson.loads, "{")
    yield pickle.loads(pickle.dumps([word, shelf]))
    yield font.getname(), font.getlength("Tea"), rates.execute("SELECT * FROM rates").fetchall()
    for lossless in True, False:
        Image.new("RGB", (32, 16), "red").save(out := io.BytesIO(), "WEBP", lossless=lossless)
        yield Image.open(out).format, Image.open(out).getextrema()
    for _ in range(100):  # more than can be open at once
        with io.FileIO("files/part.xsd") as file:
            read = file.read(4), file.seek(-9, os.SEEK_END), file.read(), file.read(), os.fstat(file.fileno()).st_size
    yield read
