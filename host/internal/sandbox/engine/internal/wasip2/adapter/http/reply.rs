//! The guest's response to the message. Its status is the outcome, and its body the result or the error text.

use super::error::{name_of_case, INTERNAL};
use super::outgoing::{Pipe, Slot, State};
use super::{Error, Fields};
use crate::canon::{self, Out};
use crate::entry::{PERMANENT, RETRY, RETRY_AFTER, SUCCESS};
use crate::global::{shared, Shared};
use crate::table::{self, Handle};
use crate::tasks::{Delivery, Task};
use crate::text::{self, Text};
use crate::{clocks, host, streams};

/// How much of a failure's body is kept. The host cuts the error text earlier, after it has removed secrets.
const MAX_EXPLANATION: usize = 32 << 10;

pub struct OutgoingResponse {
    status: u32,
    headers: Fields,
    body: Slot,
}

struct Response {
    status: u32,
    retry_after: Option<Text>,
    body: Shared<Pipe>,
}

/// The resource response-outparam, and the task that takes the response's body.
#[derive(Default)]
pub struct Reply {
    /// The error is the text of the guest's error-code.
    response: Option<Result<Response, Text>>,
    explanation: Text,
    too_large: bool,
    ended: bool,
}

fn is_success(status: u32) -> bool {
    (200..300).contains(&status)
}

fn fail(outcome: i64, why: Text) -> i64 {
    host::set_error(&why);
    outcome
}

impl Reply {
    pub fn outcome(&mut self) -> i64 {
        self.advance();
        let response = match &self.response {
            None => return fail(RETRY, text!("the handler returned without setting a response")),
            Some(Err(error)) => return fail(RETRY, text!("the handler answered with the error ", error)),
            Some(Ok(response)) => response,
        };
        let answered = text!("the handler answered with the status ", u64::from(response.status));
        if self.too_large {
            return fail(RETRY, text!(answered, ", but its body is too large for a result"));
            // the host adds the limit
        }
        let body = response.body.borrow();
        match (body.state, body.stated) {
            (State::Finished, _) => {}
            (State::Aborted(Error::ResponseBodySize(_)), Some(stated)) => {
                return fail(
                    RETRY,
                    text!(answered, ", but with ", body.written, " bytes for a content-length of ", stated),
                );
            }
            (State::Aborted(error), _) => return fail(RETRY, text!(answered, ", but ", error.text())),
            (State::Open, _) => return fail(RETRY, text!(answered, ", but never finished the body")),
        }
        let (outcome, note) = match response.status {
            200..300 => return SUCCESS,
            408 | 425 | 429 | 500..600 => (retry(response.retry_after.as_deref()), ""),
            400..500 => (PERMANENT, ""),
            _ => (RETRY, ", which is not an outcome; use 2xx, 4xx or 5xx"),
        };
        match self.explanation.trim_ascii() {
            [] => fail(outcome, text!(answered, note)),
            explanation => fail(outcome, text!(answered, note, ": ", explanation)),
        }
    }
}

/// Returns the outcome for a Retry-After, which has seconds or a date. Without a valid one, the backoff applies.
fn retry(after: Option<&[u8]>) -> i64 {
    /// This is far over the host's limit for a delay, which the host explains, but does not overflow.
    const MAX_SECONDS: u64 = 1 << 40;
    let seconds =
        |value| text::number(value).or_else(|| Some(unix_time(value)?.saturating_sub(clocks::unix_seconds())));
    match after.and_then(|value| seconds(value.trim_ascii())) {
        Some(seconds) => ((seconds.min(MAX_SECONDS) * 1000) << 8) as i64 | RETRY_AFTER,
        None => RETRY,
    }
}

/// Reads a date such as `Sun, 06 Nov 1994 08:49:37 GMT`.
fn unix_time(date: &[u8]) -> Option<u64> {
    let field = |from: usize, to: usize| text::number(date.strip_suffix(b" GMT")?.get(from..to)?);
    // The year begins in March here, so that a leap day is its last.
    let month =
        b"MarAprMayJunJulAugSepOctNovDecJanFeb".chunks(3).position(|name| Some(name) == date.get(8..11))? as u64;
    let year = field(12, 16)?.checked_sub(u64::from(month >= 10))?;
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + field(5, 7)?;
    const DAYS_UNTIL_1970: u64 = 719_469;
    Some(days.saturating_sub(DAYS_UNTIL_1970) * 86_400 + field(17, 19)? * 3600 + field(20, 22)? * 60 + field(23, 25)?)
}

impl Task for Reply {
    fn advance(&mut self) {
        let Some(Ok(response)) = &self.response else { return };
        let mut body = response.body.borrow_mut();
        if self.ended {
            return body.refuse(streams::Error::Closed);
        }
        let bytes = body.unsent.take(usize::MAX);
        if !is_success(response.status) {
            self.explanation.extend(bytes.iter().take(MAX_EXPLANATION - self.explanation.len()));
        } else if !bytes.is_empty() && host::add_to_result(bytes).is_err() {
            self.too_large = true;
            body.refuse(Error::ResponseBodySize(None).into());
        }
    }

    fn is_over(&self) -> bool {
        self.ended
    }

    fn delivery(&mut self) -> Delivery {
        Delivery::Done
    }

    fn end_message(&mut self) -> bool {
        self.ended = true;
        self.advance();
        false
    }
}

fn response(this: Handle) -> Shared<OutgoingResponse> {
    table::get(this)
}

#[export_name = "wasi:http/types#[constructor]outgoing-response"]
extern "C" fn new(headers: Handle) -> Handle {
    table::add(shared(OutgoingResponse { status: 200, headers: Fields::take(headers), body: Slot::default() }))
}

#[export_name = "wasi:http/types#[method]outgoing-response.status-code"]
extern "C" fn status(this: Handle) -> u32 {
    response(this).borrow().status
}

#[export_name = "wasi:http/types#[method]outgoing-response.set-status-code"]
extern "C" fn set_status(this: Handle, status: u32) -> u32 {
    let (response, valid) = (response(this), (100..1000).contains(&status));
    if valid {
        response.borrow_mut().status = status;
    }
    u32::from(!valid)
}

#[export_name = "wasi:http/types#[method]outgoing-response.headers"]
extern "C" fn headers(this: Handle) -> Handle {
    response(this).borrow().headers.add_immutable()
}

#[export_name = "wasi:http/types#[method]outgoing-response.body"]
extern "C" fn body(this: Handle, out: Out<Result<Handle, ()>>) {
    let response = response(this);
    let OutgoingResponse { body, headers, .. } = &mut *response.borrow_mut();
    out.put(body.open(headers, Error::ResponseBodySize));
}

fn take_response(handle: Handle, taker: Shared<dyn Task>) -> Response {
    let response: Shared<OutgoingResponse> = table::take(handle);
    let OutgoingResponse { status, headers, body } = &mut *response.borrow_mut();
    let body = body.close(headers, Error::ResponseBodySize);
    body.borrow_mut().set_taker(&taker);
    let retry_after = headers.values(b"retry-after").next().map(<[u8]>::to_vec);
    Response { status: *status, retry_after, body }
}

/// `value` is the response, or the case of an error-code. The next three are the text of an internal-error.
#[export_name = "wasi:http/types#[static]response-outparam.set"]
extern "C" fn set(
    this: Handle,
    is_error: u32,
    value: u32,
    has_text: u32,
    text: u64,
    length: usize,
    _: u32,
    _: u32,
    _: u32,
) {
    let reply: Shared<Reply> = table::take(this);
    let name = || name_of_case(value as usize);
    let response = match is_error {
        0 => Ok(take_response(value, reply.clone())),
        _ if value == INTERNAL.into() && has_text != 0 => Err(text!(name(), ": ", canon::bytes(text as usize, length))),
        _ => Err(text!(name())),
    };
    let mut reply = reply.borrow_mut();
    reply.response = Some(response);
    reply.advance();
}

/// The host has no use for an early response, so a valid one has no effect.
#[export_name = "wasi:http/types#[method]response-outparam.send-informational"]
extern "C" fn send_informational(this: Handle, status: u32, headers: Handle, out: Out<Result<(), Error>>) {
    table::get::<Shared<Reply>>(this);
    Fields::take(headers);
    out.put(if (100..200).contains(&status) { Ok(()) } else { Err(Error::Protocol) });
}
