//! A connection to the handler's database, over sql_send. The answer is there when the call returns.
//!
//! A guest's connections may share one of the server. So if there are several, each asks sql_turn before it sends, and
//! holds its bytes back while another must go first.

use super::{Done, Error, Peer};
use crate::buffer::Buffer;
use crate::clocks::{self, SECOND};
use crate::global::Global;
use crate::host;
use crate::streams::{self, Failure, Sink, Source, MAX_WRITE};
use crate::tasks::{Delivery, Task};
use crate::text::Text;

/// The message that ends a connection, and rolls back its transaction.
const TERMINATE: &[u8] = b"X\0\0\0\x04";
/// How many bytes sql_turn looks at.
const HEAD_SIZE: usize = 256;
/// If no connection has sent for this long, the open transaction probably waits for the one that waits for it.
const PATIENCE: u64 = 5 * SECOND;

static OPEN_CONNECTIONS: Global<usize> = Global::new(0);
/// Counts the sends of all connections.
static SENDS: Global<u64> = Global::new(0);

/// Why unsent bytes are held back.
struct Hold {
    /// After `yield`, they go when the guest has nothing else to do. After `wait`, they need another's send.
    yields: bool,
    sends_before: u64,
    until: u64,
}

#[derive(Default)]
pub struct Database {
    /// HOST/N
    target: Text,
    unsent: Buffer,
    hold: Option<Hold>,
    unread: Buffer,
    /// The host has another part of its answer.
    more: bool,
    /// The host has got Terminate, or has refused the connection.
    ended: bool,
    reading_ended: bool,
    /// Terminate follows the unsent bytes.
    writing_ended: bool,
    error: Option<Error>,
    /// Held bytes could not be sent, and no error has told the guest.
    lost_unnoticed: bool,
}

impl Database {
    pub fn new(target: Text) -> Database {
        *OPEN_CONNECTIONS.borrow_mut() += 1;
        let mut database = Database { target, ..Database::default() };
        database.send(); // without bytes, this only asks whether the handler has a database of this name
        database
    }

    /// Sends all unsent bytes, and keeps the next part of the answer.
    fn send(&mut self) {
        const IN_PARTS: i64 = 1;
        self.hold = None;
        let bytes = self.unsent.take(usize::MAX);
        let (has_bytes, terminates) = (!bytes.is_empty(), bytes == TERMINATE);
        *SENDS.borrow_mut() += u64::from(has_bytes);
        match host::start_call("sql_send", &self.target, bytes, IN_PARTS).and_then(host::await_call) {
            Ok(part) => self.keep(part.into()),
            Err(code) => {
                self.error = Some(if code == host::NOT_GRANTED { Error::AccessDenied } else { Error::ConnectionReset });
                self.lost_unnoticed = has_bytes && !terminates;
            }
        }
        if terminates || self.error.is_some() {
            self.ended = true;
            self.more = false;
            *OPEN_CONNECTIONS.borrow_mut() -= 1;
        } else if self.writing_ended {
            self.end_writing();
        }
    }

    fn keep(&mut self, mut part: Buffer) {
        self.more = part.waiting().starts_with(b"+");
        part.take(self.more.into());
        if self.unread.is_empty() {
            self.unread = part;
        } else {
            self.unread.add(part.waiting());
        }
    }

    fn send_in_turn(&mut self) {
        if *OPEN_CONNECTIONS.borrow() > 1 {
            let head = &self.unsent.waiting()[..self.unsent.len().min(HEAD_SIZE)];
            let turn = host::call("sql_turn", &self.target, head).unwrap_or_default(); // sql_send reports any error
            if !turn.is_empty() {
                let (yields, sends_before) = (turn == b"yield", *SENDS.borrow());
                self.hold = Some(Hold { yields, sends_before, until: clocks::after(PATIENCE) });
                return;
            }
        }
        self.send();
    }

    fn report_failure(&mut self) -> Result<(), streams::Error> {
        let Some(error) = self.error else { return Ok(()) };
        self.lost_unnoticed = false;
        Err(streams::Error::Failed(Failure::Network(error, text!("the host has refused the bytes for the database"))))
    }
}

impl Task for Database {
    fn advance(&mut self) {
        let Some(hold) = &self.hold else { return };
        if hold.sends_before != *SENDS.borrow() {
            self.send_in_turn();
        } else if hold.until <= clocks::now() {
            self.send(); // the host decides whether that is safe
        }
    }

    fn is_over(&self) -> bool {
        self.ended && !self.lost_unnoticed
    }

    fn delivery(&mut self) -> Delivery {
        match self.hold {
            Some(_) => Delivery::Pending,
            None if self.lost_unnoticed => Delivery::Lost(text!("bytes that it wrote to its database were not sent")),
            None => Delivery::Done,
        }
    }

    fn end_message(&mut self) -> bool {
        if self.hold.take().is_some() {
            // The run has failed, so its statements must not run with the next message.
            self.unsent = Buffer::default();
            self.close();
        }
        !self.ended
    }

    fn idle(&mut self, stuck: bool) -> bool {
        match &self.hold {
            Some(hold) if hold.sends_before != *SENDS.borrow() => self.send_in_turn(),
            Some(hold) if hold.yields || stuck => self.send(),
            _ => return false,
        }
        true
    }

    fn due(&self) -> Option<u64> {
        self.hold.as_ref().map(|hold| hold.until)
    }
}

impl Source for Database {
    fn is_readable(&mut self) -> bool {
        while self.unread.is_empty() && self.more {
            self.send();
        }
        !self.unread.is_empty() || self.ended || self.reading_ended
    }

    fn read(&mut self, most: usize) -> Result<&[u8], streams::Error> {
        if self.reading_ended || (self.unread.is_empty() && self.ended) {
            self.report_failure()?;
            return Err(streams::Error::Closed);
        }
        Ok(self.unread.take(most))
    }
}

impl Sink for Database {
    fn write(&mut self, bytes: &[u8]) -> Result<(), streams::Error> {
        self.room()?;
        self.unsent.add(bytes);
        if self.hold.is_none() && !bytes.is_empty() {
            self.send_in_turn();
        }
        self.report_failure()
    }

    fn room(&mut self) -> Result<usize, streams::Error> {
        self.report_failure()?;
        if self.ended || self.writing_ended {
            return Err(streams::Error::Closed);
        }
        Ok(if self.is_writable() { MAX_WRITE } else { 0 })
    }

    fn is_writable(&mut self) -> bool {
        self.unsent.len() < MAX_WRITE
    }
}

impl Peer for Database {
    fn connected(&mut self) -> Option<Done> {
        Some(self.error.map_or(Ok(()), Err))
    }

    fn end_reading(&mut self) {
        self.reading_ended = true;
    }

    /// A server ends the session when its client has nothing more to send.
    fn end_writing(&mut self) {
        self.writing_ended = true;
        if self.hold.is_none() && !self.ended {
            self.unsent.add(TERMINATE);
            self.send();
        }
    }

    fn close(&mut self) {
        self.end_writing();
        self.unread = Buffer::default();
    }
}
