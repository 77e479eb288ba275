import io
import zipfile

import docx


def use():
    document = docx.Document()
    document.add_heading("Grüße")
    document.add_table(2, 2).cell(1, 1).text = "tea"
    document.save(file := io.BytesIO())
    yield docx.Document(file).paragraphs[0].text, zipfile.ZipFile(file).read("word/document.xml")


def handle(message):
    return "\n".join(map(ascii, use()))
