//! A request on its way: the resource future-incoming-response.
//!
//! The host gets the end of a request only when its body is complete. So no server takes a part for the whole.

use super::incoming::{Later, Transfer};
use super::outgoing::{Pipe, State, PIECE};
use super::{Error, IncomingResponse, Options};
use crate::calls::{take_answer, Answer, Call, Lane, REQUEST};
use crate::canon::Out;
use crate::global::{shared, Shared};
use crate::poll::{self, Event};
use crate::table::{self, Handle};
use crate::tasks::{self, Delivery, Task};
use crate::text::{self, Text};
use crate::{host, streams};

/// As in wasmtime, the guest follows redirects and decompresses by itself, and gets the status before the body.
const OPTIONS: &str = ":options: manual raw stream early";

enum Stage {
    /// The body goes to the host.
    Writing,
    Waiting,
    Answered(Result<IncomingResponse, Error>),
    /// The guest has dropped the future of a request that writes, and the server has answered with this status of an error.
    Refused(u32),
    /// The guest has got the answer, or has given up.
    Over,
}

pub struct Exchange {
    head: Text,
    body: Shared<Pipe>,
    options: Options,
    stage: Stage,
    /// http_write, or the request itself.
    call: Option<Call>,
    upload: Option<Transfer>,
    /// The guest has asked for the response.
    awaited: bool,
    /// The guest has dropped the future without asking.
    forgotten: bool,
}

impl Exchange {
    pub fn begin(mut head: Text, body: Shared<Pipe>, options: Options) -> Shared<Exchange> {
        head.extend(OPTIONS.bytes());
        if options.until_response().or(options.between_bytes).is_some() {
            head.extend(b" timed");
        }
        let exchange = shared(Exchange {
            head,
            body: body.clone(),
            options,
            stage: Stage::Writing,
            call: None,
            upload: None,
            awaited: false,
            forgotten: false,
        });
        let task: Shared<dyn Task> = exchange.clone();
        body.borrow_mut().set_taker(&task);
        exchange.borrow_mut().advance();
        tasks::add(task);
        exchange
    }

    fn method(&self) -> &[u8] {
        text::cut(&self.head, b' ').map_or(&[], |(method, _)| method)
    }

    fn only_reads(&self) -> bool {
        matches!(self.method(), b"GET" | b"HEAD" | b"OPTIONS")
    }

    /// A guest may wait for the response before it finishes a body that can have no more bytes.
    fn is_complete(&self, body: &Pipe) -> bool {
        let is_full = body.stated.map_or(self.only_reads() && body.written == 0, |stated| stated == body.written);
        let is_ended = matches!(body.state, State::Finished) || self.needs_no_body(body);
        is_ended || body.refusal.is_some() || (self.awaited && is_full)
    }

    /// As in wasmtime, a GET is sent although its empty body was dropped without finish.
    fn needs_no_body(&self, body: &Pipe) -> bool {
        let is_empty = body.written == 0 && body.stated.unwrap_or(0) == 0;
        self.only_reads() && is_empty && matches!(body.state, State::Aborted(_))
    }

    /// Returns the status of a request that writes, if it is an error and the guest has not got it.
    fn refusal(&self) -> Option<u32> {
        match &self.stage {
            Stage::Answered(Ok(response)) if response.status >= 400 && !self.only_reads() => Some(response.status),
            Stage::Refused(status) => Some(*status),
            _ => None,
        }
    }

    /// Frees the response of a dropped future.
    fn drop_response(&mut self) {
        self.end(self.refusal().map_or(Stage::Over, Stage::Refused));
    }

    fn end(&mut self, stage: Stage) {
        self.call = None;
        self.upload = None;
        self.body.borrow_mut().refuse(match stage {
            Stage::Answered(Err(error)) => error.into(),
            _ => streams::Error::Closed,
        });
        self.stage = stage;
    }

    /// Begins the next call, and reports whether there is one.
    fn write_next(&mut self) -> Result<bool, Error> {
        let mut body = self.body.borrow_mut();
        if let (State::Aborted(error), None, false) = (body.state, &body.refusal, self.needs_no_body(&body)) {
            return Err(error);
        }
        let is_complete = self.is_complete(&body);
        if self.call.is_some() || (!is_complete && body.unsent.len() < PIECE) {
            return Ok(false);
        }
        if self.upload.is_none() && body.unsent.len() >= PIECE {
            let number = host::call("http_upload", &self.head, &[]);
            self.upload =
                Some(Transfer(number.map_err(|code| Error::of_request(&Answer { code, ..Answer::default() }))?));
        }
        let timeout = self.options.until_response();
        self.call = Some(match &self.upload {
            Some(upload) if !body.unsent.is_empty() => {
                Call::start(Lane::Http, "http_write", &upload.0, body.unsent.take(PIECE), None)
            }
            Some(upload) => {
                self.stage = Stage::Waiting;
                Call::start(Lane::Http, REQUEST, &text!(self.head, " upload=", upload.0), &[], timeout)
            }
            None => {
                self.stage = Stage::Waiting;
                body.stated = Some(body.written); // so a GET's body that comes too late gets an error
                Call::start(Lane::Http, REQUEST, &self.head, core::mem::take(&mut body.unsent).waiting(), timeout)
            }
        });
        Ok(true)
    }

    /// Reports whether there may be more to do.
    fn step(&mut self) -> Result<bool, Error> {
        match (&self.stage, take_answer(&mut self.call)) {
            (Stage::Writing, Some(answer)) if answer.code < 0 => Err(Error::of_upload(&answer)),
            (Stage::Writing, answer) => {
                if answer.is_some_and(|answer| answer.body == b"enough") {
                    self.body.borrow_mut().refuse(streams::Error::Closed); // the response says why
                }
                self.write_next()
            }
            (Stage::Waiting, Some(answer)) if answer.code < 0 => Err(Error::of_request(&answer)),
            (Stage::Waiting, Some(answer)) => {
                let response = IncomingResponse::new(answer, self.options.between_bytes);
                self.end(Stage::Answered(Ok(response)));
                if self.forgotten {
                    self.drop_response();
                }
                Ok(false)
            }
            _ => Ok(false),
        }
    }

    /// Is called when the guest drops the future. After a wait, that cancels the request. Without one, the guest means
    /// to send it and forget it, so a request that writes goes on. A request that has failed cannot be cancelled.
    pub fn give_up(&mut self) {
        self.forgotten = true;
        match self.stage {
            Stage::Answered(Ok(_)) => self.drop_response(),
            Stage::Writing | Stage::Waiting if self.awaited || self.only_reads() => self.end(Stage::Over),
            _ => {}
        }
    }

    fn is_aborted(&self) -> bool {
        matches!(self.body.borrow().state, State::Aborted(_))
    }

    fn take(&mut self) -> Later<Handle> {
        match core::mem::replace(&mut self.stage, Stage::Over) {
            Stage::Answered(answer) => Some(Ok(answer.map(|response| table::add(shared(response))))),
            Stage::Over => Some(Err(())),
            unfinished => {
                self.stage = unfinished;
                None
            }
        }
    }
}

impl Task for Exchange {
    fn advance(&mut self) {
        loop {
            match self.step() {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => return self.end(Stage::Answered(Err(error))),
            }
        }
    }

    fn is_over(&self) -> bool {
        match self.stage {
            Stage::Writing | Stage::Waiting => false,
            Stage::Answered(Err(_)) => self.only_reads() || self.is_aborted(),
            Stage::Answered(Ok(_)) | Stage::Refused(_) | Stage::Over => self.refusal().is_none(),
        }
    }

    fn delivery(&mut self) -> Delivery {
        if self.only_reads() || self.is_over() {
            return Delivery::Done;
        }
        let failed = |why: Text| Delivery::Lost(text!("a ", self.method(), " that it did not wait for has failed: ", why));
        if let Some(status) = self.refusal() {
            return failed(text!("the server answered ", u64::from(status)));
        }
        match &self.stage {
            Stage::Answered(Err(error)) => failed(text!(error.text())),
            Stage::Writing if !self.is_complete(&self.body.borrow()) => {
                Delivery::Lost(text!("a ", self.method(), " was not sent, because its body was not finished"))
            }
            _ => Delivery::Pending,
        }
    }

    fn end_message(&mut self) -> bool {
        if matches!(self.stage, Stage::Writing | Stage::Waiting) {
            self.end(Stage::Answered(Err(Error::Internal("the request has ended with its message"))));
        }
        false
    }
}

impl Event for Exchange {
    fn has_happened(&mut self) -> bool {
        if !core::mem::replace(&mut self.awaited, true) || matches!(self.stage, Stage::Writing) {
            self.advance();
        }
        matches!(self.stage, Stage::Answered(_) | Stage::Over)
    }
}

#[export_name = "wasi:http/types#[method]future-incoming-response.subscribe"]
extern "C" fn subscribe(this: Handle) -> Handle {
    poll::subscribe(table::get::<Shared<Exchange>>(this))
}

#[export_name = "wasi:http/types#[method]future-incoming-response.get"]
extern "C" fn get(this: Handle, out: Out<Later<Handle>>) {
    let exchange: Shared<Exchange> = table::get(this);
    tasks::holds(|| exchange.borrow_mut().has_happened());
    out.put(exchange.borrow_mut().take());
}
