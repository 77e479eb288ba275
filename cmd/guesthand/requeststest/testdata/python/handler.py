"""The tasks of main_test.go. A client takes a method, a URL, headers and a body, and returns status, length and the
pieces of the body."""

import http.client
import urllib.request

import guesthand


def plain(method, url, headers, body):
    server, _, path = url.removeprefix("http://").partition("/")
    connection = http.client.HTTPConnection(server, timeout=600)
    connection.request(method, "/" + path, body, headers)
    r = connection.getresponse()
    return r.status, r.getheader("Content-Length"), pieces(r, iter(lambda: r.read1(2 << 20), b""))


def pieces(response, source):
    try:
        yield from source
    finally:
        response.close()


def text(body):
    return b"".join(body).decode("latin-1")


def perform(send, task):
    status, length, body = send(task["method"], task["url"], task["headers"] or {}, task["body"].encode() or None)
    if task["do"] == "ask":
        return f"{status}|{length or ''}|{text(body)}"
    if task["do"] == "copy":
        status, _, answer = send("PUT", task["to"], {"Content-Length": length} if length else {}, body)
        return f"{status}|{text(answer)}"
    heard = ""
    for piece in body:
        if task["do"] == "leave":
            body.close()
            return text(send("GET", task["to"], {}, None)[2])
        heard += piece.decode()
        text(send("GET", task["to"], {}, None)[2])
    return heard


def handle(message):
    task = message.json()
    if task["do"] == "evaluate":
        return str(eval(task["body"], {"base": task["url"], "fetch": guesthand.fetch, "get": urllib.request.urlopen}))
    return perform(plain, task)
