//! The message as the request for wasi:http/incoming-handler.

use super::incoming::consume_once;
use super::request::Named;
use super::{Fields, Reply};
use crate::canon::Out;
use crate::cli::Payload;
use crate::global::{shared, Shared};
use crate::streams::Input;
use crate::table::{self, Handle};
use crate::trap::check_canary;
use crate::{entry, host, tasks, text};

/// The attributes that become headers, as `guesthand-max-attempts` does.
const ATTRIBUTES: &str = "id job queue attempt failures delays stalls interruptions max_attempts enqueued_at deadline";

pub struct IncomingRequest {
    message: u64,
    body: Option<Input>,
}

/// Calls the guest's handler, and returns the outcome.
pub fn serve_message() -> i64 {
    let body: Input = shared(Payload::new(host::payload_length()));
    let request = table::add(shared(IncomingRequest { message: entry::message(), body: Some(body) }));
    let reply = shared(Reply::default());
    tasks::add(reply.clone());
    // SAFETY: it has no pointers.
    unsafe { host::guest_serve(request, table::add(reply.clone())) };
    check_canary();
    let outcome = reply.borrow_mut().outcome();
    outcome
}

fn headers_of_message() -> Fields {
    let mut headers = Fields::default();
    for name in text::parts(ATTRIBUTES.as_bytes(), b' ') {
        let header: text::Text = name.iter().map(|&byte| if byte == b'_' { b'-' } else { byte }).collect();
        headers.receive(&text!("guesthand-", header), &host::attribute(name).unwrap_or_default());
    }
    headers.receive(b"content-length", &text!(host::payload_length() as u64));
    for name in text::parts(&host::attribute(b"headers").unwrap_or_default(), b'\n') {
        let is_new = headers.values(name).count() == 0; // a producer must not be able to replace those above
        if let (true, Some(value)) = (is_new, host::attribute(&text!("header.", name))) {
            headers.receive(name, &value);
        }
    }
    headers
}

fn request(this: Handle) -> Shared<IncomingRequest> {
    table::get(this)
}

#[export_name = "wasi:http/types#[method]incoming-request.method"]
extern "C" fn method(this: Handle, out: Out<Named>) {
    request(this);
    out.put(Named::method("POST"));
}

#[export_name = "wasi:http/types#[method]incoming-request.scheme"]
extern "C" fn scheme(this: Handle, out: Out<Option<Named>>) {
    request(this);
    out.put(Some(Named::scheme("http")));
}

#[export_name = "wasi:http/types#[method]incoming-request.authority"]
extern "C" fn authority(this: Handle, out: Out<Option<&[u8]>>) {
    request(this);
    out.put(Some(b"localhost"));
}

#[export_name = "wasi:http/types#[method]incoming-request.path-with-query"]
extern "C" fn path(this: Handle, out: Out<Option<&[u8]>>) {
    request(this);
    out.put(Some(b"/"));
}

#[export_name = "wasi:http/types#[method]incoming-request.headers"]
extern "C" fn headers(this: Handle) -> Handle {
    let is_current = request(this).borrow().message == entry::message();
    if is_current { headers_of_message() } else { Fields::default() }.add_immutable()
}

#[export_name = "wasi:http/types#[method]incoming-request.consume"]
extern "C" fn consume(this: Handle, out: Out<Result<Handle, ()>>) {
    out.put(consume_once(&mut request(this).borrow_mut().body));
}
