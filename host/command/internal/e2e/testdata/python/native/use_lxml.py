import gzip
import io
import tempfile
from pathlib import Path

from errors import error
from lxml import etree, html, isoschematron, objectify
from lxml.html.diff import htmldiff

feed = b"<r>" + b"".join(b'<i n="%d">tea</i>' % n for n in range(200)) + b"</r>"
total = etree.XSLT(etree.XML('<t xmlns:x="http://www.w3.org/1999/XSL/Transform" x:version="1.0">'
                             '<x:value-of select="sum(//@n)"/></t>'))
schema = etree.XMLSchema(file="files/order.xsd")


def job():
    return etree.XML(feed).xpath("//i[@n>100]")


def use():
    yield len(job()), str(total(etree.XML(feed))), error(etree.XML, "<a><b></a>")
    yield error(schema.assertValid, etree.XML("<n>x</n>")), schema.validate(etree.XML("<n>9000000000</n>"))
    yield html.fromstring("<p>a<b>&eacute;&check;🍵").text_content(), objectify.fromstring("<a><b>4</b></a>").b + 1
    yield sum(1 for _ in etree.iterparse(io.BytesIO(feed))), isoschematron.SCHEMATRON_NS
    yield htmldiff("<p>green tea</p>", "<p>black tea</p>")
    for encoding in "cp1252", "shift_jis", "gbk", "euc-kr", "iso-2022-jp":
        data = etree.tostring(etree.XML(f"<a>{'茶 a' * 3000}🍵</a>"), encoding=encoding)
        yield len(data), data[-30:], etree.XML(data).text[-7:]
    yield error(etree.XML, b'<?xml version="1.0" encoding="shift_jis"?><a>\x81 </a>')[:40]
    yield error(etree.XML, b'<?xml version="1.0" encoding="unicode-escape"?><a/>')
    yield error(etree.parse, "files/none.xml")[:40]
    with tempfile.TemporaryDirectory() as folder:
        etree.parse("files/part.xsd").write(folder + "/a.gz", compression=9)
        yield gzip.decompress(Path(folder, "a.gz").read_bytes())
