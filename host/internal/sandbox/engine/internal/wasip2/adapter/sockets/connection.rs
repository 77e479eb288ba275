//! A connection to a server in tcp.allow, over the host's tcp_ calls.

use super::{Done, Error, Peer};
use crate::buffer::Buffer;
use crate::calls::{take_answer, Call, Lane};
use crate::host;
use crate::streams::{self, Failure, Sink, Source};
use crate::tasks::{Delivery, Task};
use crate::text::{self, Text};

/// The most bytes of one tcp_write. As many again may wait behind it.
const PIECE: usize = 64 << 10;

#[derive(Default, PartialEq)]
enum Writing {
    #[default]
    Open,
    /// tcp_shutdown follows the unsent bytes.
    Ending,
    Ended,
}

#[derive(Default)]
pub struct Connection {
    /// HOST:PORT/N
    target: Text,
    connect: Option<Call>,
    /// The host has a connection that needs tcp_close.
    is_open: bool,
    closed_by_guest: bool,

    read: Option<Call>,
    unread: Buffer,
    /// What a read returns after the unread bytes.
    read_end: Option<streams::Error>,

    /// tcp_write or tcp_shutdown
    write: Option<Call>,
    unsent: Buffer,
    writing: Writing,
    flushing: bool,
    /// Why connecting or writing has failed.
    failure: Option<(Error, Text)>,
    /// A write has failed, and no error has told the guest.
    lost_unnoticed: bool,
}

impl Connection {
    pub fn new(target: Text) -> Connection {
        let mut connection = Connection { target, is_open: true, ..Connection::default() };
        connection.connect = connection.call("tcp_connect");
        connection.advance();
        connection
    }

    fn call(&self, name: &'static str) -> Option<Call> {
        Some(Call::start(Lane::Tcp, name, &self.target, &[], None))
    }

    /// Asks the host why a call has just failed.
    fn cause(&self) -> (Error, Text) {
        let answer = host::call("tcp_error", &self.target, &[]).unwrap_or_default();
        let (name, why) = text::cut(&answer, b' ').unwrap_or((b"", b"the connection has failed"));
        let error = match name {
            b"ECONNREFUSED" => Error::ConnectionRefused,
            b"ENOTFOUND" => Error::RemoteUnreachable,
            b"EACCES" => Error::AccessDenied,
            b"ENOBUFS" if self.is_open => Error::OutOfMemory,
            b"ENOBUFS" => Error::NewSocketLimit,
            b"EINVAL" => Error::InvalidArgument,
            b"ETIMEDOUT" => Error::Timeout,
            _ if why.ends_with(b"unreachable") || why.ends_with(b"no route to host") => Error::RemoteUnreachable,
            _ => Error::ConnectionReset,
        };
        (error, text::valid(why))
    }

    fn advance_writing(&mut self) {
        loop {
            if take_answer(&mut self.write).is_some_and(|answer| answer.code < 0) {
                self.failure = Some(self.cause());
                self.lost_unnoticed = self.writing != Writing::Ended; // a shutdown has no bytes to lose
                self.unsent = Buffer::default();
            }
            if self.write.is_some() || self.failure.is_some() {
                return;
            }
            if !self.unsent.is_empty() {
                self.write = Some(Call::start(Lane::Tcp, "tcp_write", &self.target, self.unsent.take(PIECE), None));
            } else if self.writing == Writing::Ending {
                self.writing = Writing::Ended;
                self.write = self.call("tcp_shutdown");
            } else {
                self.flushing = false;
                return;
            }
        }
    }

    fn take_read(&mut self) {
        match take_answer(&mut self.read) {
            None => {}
            Some(answer) if answer.code < 0 => {
                let (error, why) = self.cause();
                self.read_end = Some(streams::Error::Failed(Failure::Network(error, why)));
            }
            Some(answer) if answer.body.is_empty() => self.read_end = Some(streams::Error::Closed),
            Some(answer) => self.unread = answer.body.into(),
        }
    }

    /// Returns the failure of an earlier write, which the guest thereby hears of.
    fn report_failure(&mut self) -> Result<(), streams::Error> {
        let Some((error, why)) = self.failure.clone() else { return Ok(()) };
        self.lost_unnoticed = false;
        Err(streams::Error::Failed(Failure::Network(error, why)))
    }

    fn check_open(&mut self) -> Result<(), streams::Error> {
        self.report_failure()?;
        if self.writing != Writing::Open || self.closed_by_guest {
            return Err(streams::Error::Closed);
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.flushing || self.unsent.len() >= PIECE
    }
}

impl Task for Connection {
    fn advance(&mut self) {
        if take_answer(&mut self.connect).is_some_and(|answer| answer.code < 0) {
            self.is_open = false;
            self.failure = Some(self.cause());
        }
        self.advance_writing();
        if self.closed_by_guest && self.write.is_none() && core::mem::take(&mut self.is_open) {
            let _ = host::call("tcp_close", &self.target, &[]); // the end of the run closes it otherwise
        }
    }

    fn is_over(&self) -> bool {
        !self.is_open && !self.lost_unnoticed
    }

    fn delivery(&mut self) -> Delivery {
        match &self.failure {
            Some((_, why)) if self.lost_unnoticed => {
                Delivery::Lost(text!("bytes that it wrote to a socket were not sent: ", why))
            }
            _ if self.write.is_some() => Delivery::Pending,
            _ => Delivery::Done,
        }
    }

    fn end_message(&mut self) -> bool {
        self.is_open = false;
        self.failure
            .get_or_insert_with(|| (Error::ConnectionReset, text!("the connection has ended with its message")));
        false
    }
}

impl Source for Connection {
    fn is_readable(&mut self) -> bool {
        self.take_read();
        let needs_bytes = |this: &Self| this.unread.is_empty() && this.read_end.is_none();
        if needs_bytes(self) && self.read.is_none() {
            self.read = self.call("tcp_read");
            self.take_read();
        }
        !needs_bytes(self)
    }

    fn read(&mut self, most: usize) -> Result<&[u8], streams::Error> {
        match self.read_end.clone() {
            Some(end) if self.unread.is_empty() => {
                self.report_failure()?;
                Err(end)
            }
            _ => Ok(self.unread.take(most)),
        }
    }
}

impl Sink for Connection {
    fn write(&mut self, bytes: &[u8]) -> Result<(), streams::Error> {
        self.check_open()?;
        self.unsent.add(bytes);
        self.advance_writing();
        self.report_failure()
    }

    fn room(&mut self) -> Result<usize, streams::Error> {
        self.check_open()?;
        Ok(if self.is_full() { 0 } else { PIECE })
    }

    fn is_writable(&mut self) -> bool {
        self.failure.is_some() || self.writing != Writing::Open || !self.is_full()
    }

    fn flush(&mut self) {
        self.flushing = self.write.is_some();
    }
}

impl Peer for Connection {
    fn connected(&mut self) -> Option<Done> {
        self.connect.is_none().then(|| self.failure.as_ref().map_or(Ok(()), |(error, _)| Err(*error)))
    }

    fn end_reading(&mut self) {
        self.read = None;
        self.unread = Buffer::default();
        self.read_end = Some(streams::Error::Closed);
    }

    fn end_writing(&mut self) {
        if self.writing == Writing::Open {
            self.writing = Writing::Ending;
            self.advance_writing();
        }
    }

    fn close(&mut self) {
        self.connect = None;
        self.closed_by_guest = true;
        self.end_reading();
        self.advance();
    }
}
