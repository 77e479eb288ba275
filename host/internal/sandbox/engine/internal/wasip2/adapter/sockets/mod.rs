//! wasi:sockets. A TCP socket leads to a server in tcp.allow, or to the handler's database.

mod address;
mod connection;
mod database;
mod lookup;
mod socket;
mod unsupported;

use alloc::rc::Rc;

use crate::canon::{Lower, Out};
use crate::streams::{Failure, Sink, Source};
use crate::table::{self, Handle};

pub use lookup::Lookup;
pub use socket::Socket;

/// The cases of error-code that occur here, with their numbers.
#[derive(Clone, Copy)]
pub enum Error {
    AccessDenied = 1,
    NotSupported = 2,
    InvalidArgument = 3,
    OutOfMemory = 4,
    Timeout = 5,
    ConcurrencyConflict = 6,
    NotInProgress = 7,
    WouldBlock = 8,
    InvalidState = 9,
    NewSocketLimit = 10,
    RemoteUnreachable = 13,
    ConnectionRefused = 14,
    ConnectionReset = 15,
    NameUnresolvable = 18,
    TemporaryResolverFailure = 19,
    PermanentResolverFailure = 20,
}

impl Lower for Error {
    const SIZE: usize = 1;
    const ALIGN: usize = 1;
    fn store(&self, at: usize) {
        (*self as u8).store(at);
    }
}

type Done = Result<(), Error>;

/// What a socket is connected to.
trait Peer: Source + Sink {
    /// Returns nothing while the connection is being made.
    fn connected(&mut self) -> Option<Done>;

    fn end_reading(&mut self);

    /// The peer still gets what the guest has written. That also holds for close.
    fn end_writing(&mut self);

    fn close(&mut self);
}

/// There is one network, and the host decides what it reaches.
#[derive(Clone)]
pub struct Network;

#[export_name = "wasi:sockets/instance-network#instance-network"]
extern "C" fn instance_network() -> Handle {
    table::add(Network)
}

#[export_name = "wasi:sockets/network#network-error-code"]
extern "C" fn error_code(error: Handle, out: Out<Option<Error>>) {
    out.put(match *table::get::<Rc<Failure>>(error) {
        Failure::Network(error, _) => Some(error),
        _ => None,
    });
}
