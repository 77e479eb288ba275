//! wasi:http. Outgoing requests go through the host's client. The one incoming request is the message.

mod error;
mod exchange;
mod fields;
mod incoming;
mod message;
mod outgoing;
mod reply;
mod request;

pub use error::Error;
pub use exchange::Exchange;
pub use fields::Fields;
pub use incoming::{IncomingBody, IncomingResponse, Trailers};
pub use message::{serve_message, IncomingRequest};
pub use outgoing::OutgoingBody;
pub use reply::{OutgoingResponse, Reply};
pub use request::{Options, OutgoingRequest};
