//! Requests through wasi:http, which a command and a handler of requests both make.

use std::fmt::Write;

use wstd::http::body::{util::Empty, Bytes};
use wstd::http::{Body, Client, Error, Request};

use crate::{describe, pattern};

pub async fn make(server: &str) -> Result<String, Error> {
    let mut report = String::new();
    match make_all(server, &mut report).await {
        Ok(()) => Ok(report),
        Err(error) => Err(Error::msg(format!("{error}, after: {report}"))),
    }
}

async fn make_all(server: &str, report: &mut String) -> Result<(), Error> {
    let client = Client::new();

    let request = Request::post(format!("{server}/echo?a=1&b=%C3%BC")).header("x-note", "one").header("x-note", "two");
    let mut answer = client.send(request.body("Grüße")?).await?;
    let notes: Vec<_> = answer.headers().get_all("x-note").iter().cloned().collect();
    writeln!(report, "echo: {} {notes:?} {}", answer.status(), answer.body_mut().str_contents().await?)?;

    let mut answer = client.send(Request::put(format!("{server}/echo")).body(pattern(700_000))?).await?;
    writeln!(report, "large: {}", describe(answer.body_mut().contents().await?))?;

    let mut answer = client.send(Request::get(format!("{server}/pieces")).body(no_body())?).await?;
    writeln!(report, "pieces: {}", describe(answer.body_mut().contents().await?))?;

    for (method, path) in [("DELETE", "status/204"), ("HEAD", "status/200"), ("GET", "status/503"), ("GET", "redirect")] {
        let request = Request::builder().method(method).uri(format!("{server}/{path}"));
        let mut answer = client.send(request.body(no_body())?).await?;
        let location = answer.headers().get("location").cloned();
        writeln!(report, "{method} {path}: {} {location:?} {:?}", answer.status(), answer.body_mut().str_contents().await?)?;
    }

    // The server answers none of these before it has all three.
    let meeting = (0..3).map(|_| wstd::runtime::spawn(meet(format!("{server}/meet"))));
    for task in meeting.collect::<Vec<_>>() {
        writeln!(report, "parallel: {}", task.await?)?;
    }

    // A client may repeat a GET whose connection breaks, but no POST.
    let broken = client.send(Request::post(format!("{server}/hang-up")).body("once")?).await;
    writeln!(report, "hang-up fails: {}", broken.is_err())?;
    Ok(())
}

async fn meet(url: String) -> Result<String, Error> {
    let mut answer = Client::new().send(Request::post(url).body(pattern(100_000))?).await?;
    Ok(describe(answer.body_mut().contents().await?))
}

/// `Body::empty` writes 0 bytes, which fails in wasmtime if it has already sent the GET.
fn no_body() -> Body {
    Body::from_http_body(Empty::<Bytes>::new())
}
