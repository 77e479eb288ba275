//! A wasi:http/incoming-handler. The body is the URL of the tests' web server, or the status to answer with.

use wstd::http::{Body, Error, Request, Response};

#[wstd::http_server]
async fn main(mut request: Request<Body>) -> Result<Response<Body>, Error> {
    let text = request.body_mut().str_contents().await?.to_string();
    Ok(match text.parse::<u16>() {
        Ok(status) => Response::builder().status(status).body("as asked".into())?,
        Err(_) => Response::new(clients::requests::make(&text).await?.into()),
    })
}
