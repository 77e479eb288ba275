//! The body that the guest writes, for a request or for its response to the message.

use alloc::rc::{Rc, Weak};
use core::cell::RefCell;

use super::{Error, Fields};
use crate::buffer::Buffer;
use crate::canon::Out;
use crate::global::{shared, Shared};
use crate::streams::{self, Sink, MAX_WRITE};
use crate::table::{self, Handle};
use crate::tasks::Task;

/// A body goes to the host in pieces of this size. A smaller one goes with its request.
pub const PIECE: usize = 256 << 10;

#[derive(Clone, Copy)]
pub enum State {
    Open,
    Finished,
    /// The guest has dropped the body, or has been told why it is wrong.
    Aborted(Error),
}

/// The bytes between the guest's stream and the task that takes them.
pub struct Pipe {
    pub unsent: Buffer,
    pub state: State,
    /// The Content-Length.
    pub stated: Option<u64>,
    pub written: u64,
    /// What the guest gets for further writes, if the taker wants no more.
    pub refusal: Option<streams::Error>,
    /// Until there is a taker, all bytes wait here.
    taker: Option<Weak<RefCell<dyn Task>>>,
    wrong_size: fn(Option<u64>) -> Error,
}

impl Pipe {
    pub fn set_taker(&mut self, taker: &Shared<dyn Task>) {
        self.taker = Some(Rc::downgrade(taker));
    }

    pub fn refuse(&mut self, error: streams::Error) {
        self.refusal = Some(error);
        self.unsent = Buffer::default();
    }

    fn abort_for_size(&mut self) -> Error {
        let error = (self.wrong_size)(Some(self.written));
        self.state = State::Aborted(error);
        error
    }

    fn finish(&mut self) -> Result<(), Error> {
        match self.state {
            State::Aborted(error) => Err(error),
            _ if self.stated.is_some_and(|stated| stated != self.written) => Err(self.abort_for_size()),
            _ => {
                self.state = State::Finished;
                Ok(())
            }
        }
    }
}

impl Sink for Pipe {
    fn write(&mut self, bytes: &[u8]) -> Result<(), streams::Error> {
        self.room()?;
        self.written += bytes.len() as u64;
        if self.stated.is_some_and(|stated| self.written > stated) {
            return Err(self.abort_for_size().into());
        }
        self.unsent.add(bytes);
        Ok(())
    }

    fn room(&mut self) -> Result<usize, streams::Error> {
        match (&self.refusal, self.state) {
            (Some(error), _) => Err(error.clone()),
            (None, State::Open) => Ok(if self.taker.is_some() && self.unsent.len() >= PIECE { 0 } else { MAX_WRITE }),
            (None, _) => Err(streams::Error::Closed),
        }
    }

    fn is_writable(&mut self) -> bool {
        !matches!(self.room(), Ok(0))
    }
}

/// The place of a body in a request or a response. The guest can take the body once.
#[derive(Default)]
pub struct Slot(Option<Shared<Pipe>>);

fn new_pipe(headers: &Fields, wrong_size: fn(Option<u64>) -> Error) -> Shared<Pipe> {
    let (unsent, stated) = (Buffer::default(), headers.content_length());
    shared(Pipe { unsent, state: State::Open, stated, written: 0, refusal: None, taker: None, wrong_size })
}

impl Slot {
    pub fn open(&mut self, headers: &Fields, wrong_size: fn(Option<u64>) -> Error) -> Result<Handle, ()> {
        if self.0.is_some() {
            return Err(());
        }
        let pipe = self.0.insert(new_pipe(headers, wrong_size)).clone();
        Ok(table::add(shared(OutgoingBody { pipe, has_stream: false })))
    }

    /// Returns the pipe. A body that the guest has not taken is finished and empty.
    pub fn close(&mut self, headers: &Fields, wrong_size: fn(Option<u64>) -> Error) -> Shared<Pipe> {
        self.0.take().unwrap_or_else(|| {
            let pipe = new_pipe(headers, wrong_size);
            let _ = pipe.borrow_mut().finish(); // the pipe's state has the error
            pipe
        })
    }
}

pub struct OutgoingBody {
    pipe: Shared<Pipe>,
    has_stream: bool,
}

impl OutgoingBody {
    pub fn abort(&self) {
        self.abort_with(Error::Internal("the body was dropped without finish"));
    }

    fn abort_with(&self, error: Error) {
        let mut pipe = self.pipe.borrow_mut();
        if matches!(pipe.state, State::Open) {
            pipe.state = State::Aborted(error);
        }
        drop(pipe);
        self.wake_taker();
    }

    fn wake_taker(&self) {
        let taker = self.pipe.borrow().taker.as_ref().and_then(Weak::upgrade);
        if let Some(taker) = taker {
            taker.borrow_mut().advance();
        }
    }

    fn finish(&self, trailers: Option<Fields>) -> Result<(), Error> {
        if trailers.is_some_and(|trailers| trailers.entries().count() > 0) {
            let error = Error::Internal("guesthand cannot send trailers");
            self.abort_with(error);
            return Err(error);
        }
        let finished = self.pipe.borrow_mut().finish();
        self.wake_taker();
        finished
    }
}

#[export_name = "wasi:http/types#[method]outgoing-body.write"]
extern "C" fn write(this: Handle, out: Out<Result<Handle, ()>>) {
    let body: Shared<OutgoingBody> = table::get(this);
    let mut body = body.borrow_mut();
    out.put(match core::mem::replace(&mut body.has_stream, true) {
        true => Err(()),
        false => Ok(streams::add_output(body.pipe.clone())),
    });
}

#[export_name = "wasi:http/types#[static]outgoing-body.finish"]
extern "C" fn finish(this: Handle, has_trailers: u32, trailers: Handle, out: Out<Result<(), Error>>) {
    let trailers = (has_trailers != 0).then(|| Fields::take(trailers));
    out.put(table::take::<Shared<OutgoingBody>>(this).borrow().finish(trailers));
}
