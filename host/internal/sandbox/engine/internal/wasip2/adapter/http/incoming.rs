//! Responses, and the bodies that the guest reads.

use super::{Error, Fields};
use crate::buffer::Buffer;
use crate::calls::{take_answer, Answer, Call, Lane};
use crate::canon::Out;
use crate::global::{shared, Shared};
use crate::poll::{self, Event};
use crate::streams::{self, Failure, Input, Source};
use crate::table::{self, Handle};
use crate::text::{self, Text};
use crate::{host, tasks};

/// The number of a body that the host has open. Dropping it ends the transfer.
pub struct Transfer(pub Text);

impl Drop for Transfer {
    fn drop(&mut self) {
        let _ = host::call("http_close", &self.0, &[]); // the end of the run closes it otherwise
    }
}

/// A response's body. It asks for a piece only when the guest has read the one before.
struct Download {
    unread: Buffer,
    read: Option<Call>,
    /// None after the last piece.
    rest: Option<Transfer>,
    timeout: Option<u64>,
    error: Option<Error>,
}

impl Download {
    fn take_piece(&mut self) {
        let Some(answer) = take_answer(&mut self.read) else { return };
        if answer.code < 0 {
            self.error = Some(Error::of_download(&answer));
        }
        if answer.body.is_empty() {
            self.rest = None;
        }
        self.unread = answer.body.into();
    }
}

impl Source for Download {
    fn is_readable(&mut self) -> bool {
        self.take_piece();
        if let (Some(rest), None, true) = (&self.rest, &self.read, self.unread.is_empty()) {
            self.unread = Buffer::default(); // frees the last piece before the next one comes
            self.read = Some(Call::start(Lane::Http, "http_read", &rest.0, &[], self.timeout));
            self.take_piece();
        }
        self.read.is_none()
    }

    fn read(&mut self, most: usize) -> Result<&[u8], streams::Error> {
        if self.unread.is_empty() && self.rest.is_none() {
            return Err(self.error.map_or(streams::Error::Closed, Into::into));
        }
        Ok(self.unread.take(most))
    }
}

pub struct IncomingResponse {
    pub status: u32,
    headers: Fields,
    body: Option<Input>,
}

impl IncomingResponse {
    /// `timeout` is for each further piece of the body.
    pub fn new(answer: Answer, timeout: Option<u64>) -> IncomingResponse {
        let (mut headers, mut rest) = (Fields::default(), None);
        for line in text::parts(&answer.head, b'\n') {
            if let Some(number) = line.strip_prefix(b":body: ") {
                rest = Some(Transfer(number.to_vec()));
            } else if let Some((name, value)) = text::cut(line, b':') {
                headers.receive(name, value.trim_ascii());
            }
        }
        let body = shared(Download { unread: answer.body.into(), read: None, rest, timeout, error: None });
        IncomingResponse { status: answer.code as u32, headers, body: Some(body) }
    }
}

pub struct IncomingBody {
    source: Input,
    has_stream: bool,
}

/// Gives the guest a body, unless it has taken it already.
pub fn consume_once(body: &mut Option<Input>) -> Result<Handle, ()> {
    Ok(table::add(shared(IncomingBody { source: body.take().ok_or(())?, has_stream: false })))
}

/// The host passes no trailers on. But the guest learns from them whether the body was complete.
pub struct Trailers {
    source: Input,
    end: Option<Result<(), Error>>,
    taken: bool,
}

impl Event for Trailers {
    fn has_happened(&mut self) -> bool {
        let mut source = self.source.borrow_mut();
        while self.end.is_none() && source.is_readable() {
            self.end = match source.read(usize::MAX) {
                Ok(_) => None,
                Err(streams::Error::Failed(Failure::Http(error))) => Some(Err(error)),
                Err(_) => Some(Ok(())),
            };
        }
        self.end.is_some()
    }
}

/// What a future's `get` returns: nothing yet, then its value once, and then an error.
pub type Later<T> = Option<Result<Result<T, Error>, ()>>;

fn response(this: Handle) -> Shared<IncomingResponse> {
    table::get(this)
}

#[export_name = "wasi:http/types#[method]incoming-response.status"]
extern "C" fn status(this: Handle) -> u32 {
    response(this).borrow().status
}

#[export_name = "wasi:http/types#[method]incoming-response.headers"]
extern "C" fn headers(this: Handle) -> Handle {
    response(this).borrow().headers.add_immutable()
}

#[export_name = "wasi:http/types#[method]incoming-response.consume"]
extern "C" fn consume(this: Handle, out: Out<Result<Handle, ()>>) {
    out.put(consume_once(&mut response(this).borrow_mut().body));
}

#[export_name = "wasi:http/types#[method]incoming-body.stream"]
extern "C" fn stream(this: Handle, out: Out<Result<Handle, ()>>) {
    let body: Shared<IncomingBody> = table::get(this);
    let mut body = body.borrow_mut();
    out.put(match core::mem::replace(&mut body.has_stream, true) {
        true => Err(()),
        false => Ok(streams::add_input(body.source.clone())),
    });
}

#[export_name = "wasi:http/types#[static]incoming-body.finish"]
extern "C" fn finish(this: Handle) -> Handle {
    let source = table::take::<Shared<IncomingBody>>(this).borrow().source.clone();
    table::add(shared(Trailers { source, end: None, taken: false }))
}

#[export_name = "wasi:http/types#[method]future-trailers.subscribe"]
extern "C" fn subscribe_trailers(this: Handle) -> Handle {
    poll::subscribe(table::get::<Shared<Trailers>>(this))
}

#[export_name = "wasi:http/types#[method]future-trailers.get"]
extern "C" fn get_trailers(this: Handle, out: Out<Later<Option<Handle>>>) {
    let trailers: Shared<Trailers> = table::get(this);
    tasks::holds(|| trailers.borrow_mut().has_happened());
    let mut trailers = trailers.borrow_mut();
    out.put(trailers.end.map(|end| match core::mem::replace(&mut trailers.taken, true) {
        true => Err(()),
        false => Ok(end.map(|()| None)),
    }));
}
