"""Runs in a new project. LISTENER is the URL of a server on loopback that must see no request with a mock."""

import asyncio
import contextlib
import http.client
import io
import json
import os
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import aiohttp
import boto3
import httpx
import pytest
import requests
import responses
import respx

import guesthand
from guesthand import testing

LISTENER = os.environ["LISTENER"]
session, client = requests.Session(), httpx.Client(follow_redirects=True)


def with_urllib(url):
    try:
        response = urllib.request.urlopen(url, b"tea")
    except urllib.error.HTTPError as e:
        response = e
    with response:
        return response.status, response.read().decode()


def summary(response):
    return response.status_code, response.text


async def with_httpx(url):
    async with httpx.AsyncClient(follow_redirects=True) as c:
        return summary(await c.post(url, content=b"tea"))


async def with_aiohttp(url):
    async with aiohttp.ClientSession(trust_env=True) as s, s.post(url, data=b"tea") as response:
        return response.status, await response.text()


async def in_executor(url):
    with ThreadPoolExecutor() as pool:
        return await asyncio.get_running_loop().run_in_executor(pool, with_urllib, url)


each_library = pytest.mark.parametrize("post", [
    with_urllib, with_httpx, with_aiohttp, in_executor,
    lambda url: summary(session.post(url, b"tea")),
    lambda url: summary(requests.post(url, iter([b"t", b"ea"]))),
    lambda url: summary(client.post(url, content=b"tea")),
    lambda url: asyncio.run(with_httpx(url)),
])


@each_library
@pytest.mark.parametrize("origin", [LISTENER, "https://shop.invalid", "http://shop.invalid:81"])
@pytest.mark.parametrize("proxy", ["", LISTENER])
def test_the_mock_answers(post, origin, proxy):
    seen = []

    def server(method, url, headers, body):
        seen.append((method, url, body))
        return (303, {"Location": "/b"}, b"") if len(seen) == 1 else (429, {}, b"busy")

    config = {"http_proxy": proxy, "https_proxy": proxy, "no_proxy": ""}
    run = testing.run(lambda m: post(origin + "/a?b=1"), server=server, config=config)
    assert run.text == '[429,"busy"]', run.error
    assert seen == [("POST", origin + "/a?b=1", b"tea"), ("GET", origin + "/b", b"")]


@each_library
def test_without_a_mock(post):
    run = testing.run(lambda m: post(LISTENER + "/unmocked"))
    assert run.text == '[200,"real"]', run.error
    run = testing.run(lambda m: post(LISTENER + "/a"), server=lambda *request: (200, {}, b"mock"))
    assert run.text == '[200,"mock"]', "a pooled connection has reached the real server"
    run = testing.run(lambda m: post("https://shop.invalid/secret"))
    assert "a request to https://shop.invalid: not granted" in run.error and '"http"' in run.error


def test_warning_without_the_marker():
    marker = Path(".guesthand-no-network")
    marker.rename("aside")
    try:
        with contextlib.redirect_stderr(io.StringIO()) as errors:
            run = testing.run(lambda m: [requests.get("http://shop.invalid/unmocked").text for _ in "12"],
                              config={"http_proxy": LISTENER})
    finally:
        Path("aside").rename(marker)
    assert run.text == '["real","real"]', run.error
    assert errors.getvalue().count("calls the real server http://shop.invalid;") == 1


@pytest.mark.parametrize("server", [None, lambda *request: (500, {}, b"")])
def test_other_mocking_libraries(server):
    url = "https://shop.invalid/"
    with responses.RequestsMock() as one, respx.mock as other:
        one.get(url, body="a")
        other.get(url).respond(text="b")
        run = testing.run(lambda m: requests.get(url).text + httpx.get(url).text, server=server)
    assert run.text == "ab", run.error


def test_boto3_and_a_thread_that_is_not_joined():
    s3 = boto3.client("s3", endpoint_url=LISTENER, aws_access_key_id="a", aws_secret_access_key="b", region_name="c")
    before, bodies = dict(vars(http.client.HTTPConnection)), []
    begun = threading.Event()

    def upload():
        for _ in range(3):
            s3.put_object(Bucket="b", Key="k", Body=io.BytesIO(b"tea"))
            begun.set()

    testing.run(lambda m: threading.Thread(target=upload).start() or begun.wait(20),
                server=lambda *request: bodies.append(request[3]) or (200, {}, b""))
    assert bodies == [b"tea"] * 3
    assert dict(vars(http.client.HTTPConnection)) == before


def close(message):
    members = guesthand.cohort_members(message.cohort or message.ended_cohort["id"], "succeeded")
    return [message.json()["dead"], [(member.number, member.json()) for member in members]]


def test_closing_job():
    run = testing.run(close, members=[{"state": "dead"}, {"result": {"n": 7}}])
    assert run.text == '[1,[[1,{"n":7}]]]', run.error
    assert "give the test members" in testing.run(close, '{"dead": 0}', headers={"Guesthand-Cohort": "1"}).error
    assert "only read the cohort" in testing.run(lambda m: list(guesthand.cohort_members("2")), members=[]).error


def order(message):
    price = requests.post("https://shop.invalid/prices/tea", json={"n": 1}).json()["price"]
    guesthand.send("mail", "receipt", {"price": price}, delay=90)
    return {"price": price, "id": message.id, "new": guesthand.kv.create("seen", "1")}


PRICE = {"url": "/prices/tea", "sent": {"n": 1.0}, "body": {"price": 7}}


@pytest.mark.parametrize("entry, mismatch", [
    ({"http": [PRICE], "id": "a", "result": {"price": 7.0, "id": "a", "new": False},
      "kv": [{"name": "kv_create", "error": "exists already"}], "send": [{"job": "receipt", "delay": "1m30s"}]}, ""),
    ({"http": [PRICE], "result": {"price": 7, "id": "test", "new": 1}}, "result `"),
    ({"http": [{"url": "/prices"}, PRICE]}, "a request /prices"),
    ({"http": []}, "no request POST https://shop.invalid/prices/tea"),
    ({"http": [{"error": "timed out"}], "error": "ReadTimeout"}, ""),
    ({"http": [PRICE], "send": []}, "no message mail/receipt"),
    ({"http": [PRICE], "send": [{}, {"queue": "mail"}]}, "a message "),
    ({"http": [PRICE], "send": [{"error": "too large"}], "error": "send to mail: too large"}, ""),
    ({"error": '"http" in the sample'}, ""),
    ({}, "outcome success"),
])
def test_sample(tmp_path, entry, mismatch):
    (tmp_path / "tea").touch()
    (tmp_path / "expected.json").write_text(json.dumps({"tea": entry}, indent=1), "utf-8-sig", newline="\r\n")
    [file] = testing.samples(tmp_path)
    run = testing.run_sample(order, file)
    assert run.mismatch.startswith(mismatch) and bool(run.mismatch) == bool(mismatch), run


@pytest.mark.parametrize("entry, named", [
    ('{"tcp": []}', "tcp"), ('{"http": [{"uri": ""}]}', "uri"), ('{"outcome": "fine"}', "fine"),
    ('{"error": "", "Error": ""}', "twice"), ('{"members": [{"state": "gone"}]}', "gone"), ('{"kv": null}', "null"),
])
def test_bad_entry(tmp_path, entry, named):
    (tmp_path / "tea").touch()
    (tmp_path / "expected.json").write_text(f'{{"tea": {entry}}}')
    with pytest.raises(ValueError, match=named):
        testing.run_sample(order, tmp_path / "tea")


def test_assertion_of_the_mock():
    def forgiving(message):
        with contextlib.suppress(Exception):
            requests.post(LISTENER, timeout=20)

    def server(method, url, headers, body):
        assert method == "GET"

    with pytest.raises(AssertionError, match="POST"):
        testing.run(forgiving, server=server)


def test_keys_as_text():
    assert testing.run(lambda message: guesthand.kv.get("k"), values={"k": b"v"}).text == "v"


def test_settings_of_the_top_level():
    with testing.settings(config={"URL": "a"}, secrets={"KEY": "b"}):
        assert (os.environ["URL"], guesthand.config("URL"), guesthand.secret("KEY")) == ("a", "a", "b")
    assert "KEY" not in os.environ
