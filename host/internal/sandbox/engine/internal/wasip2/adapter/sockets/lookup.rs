//! wasi:sockets/ip-name-lookup.

use core::net::IpAddr;

use alloc::collections::VecDeque;

use super::{address, Error, Network};
use crate::calls::{take_answer, Answer, Call, Lane};
use crate::canon::{self, Out};
use crate::global::{shared, Shared};
use crate::host;
use crate::poll::{self, Event};
use crate::table::{self, Handle};
use crate::text::{self, Text};

const MAX_NAME: usize = 254;

pub struct Lookup {
    name: Text,
    call: Option<Call>,
    found: Result<VecDeque<IpAddr>, Error>,
}

impl Lookup {
    fn begin(name: &[u8]) -> Result<Lookup, Error> {
        if let Some(address) = address::parse(name) {
            return Ok(Lookup { name: Text::new(), call: None, found: Ok([address.to_canonical()].into()) });
        }
        let allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._".contains(byte) || !byte.is_ascii();
        if name.is_empty() || name.len() > MAX_NAME || !name.iter().all(allowed) {
            return Err(Error::InvalidArgument);
        }
        let call = Call::start(Lane::Lookups, "dns_lookup", name, &[], None);
        Ok(Lookup { name: name.to_vec(), call: Some(call), found: Err(Error::WouldBlock) })
    }

    fn addresses(&self, answer: &Answer) -> Result<VecDeque<IpAddr>, Error> {
        match answer.code {
            0 if answer.body.is_empty() => Err(Error::NameUnresolvable),
            0 => Ok(text::parts(&answer.body, b'\n').filter_map(address::parse).collect()),
            // The host wants the name itself, as for the database. A name without a grant gets an address too, so that
            // the host refuses the connection: only then can its warning name the port and the key.
            host::ABSENT | host::NOT_GRANTED => Ok([address::invent(&self.name).ok_or(Error::OutOfMemory)?].into()),
            host::TOO_LARGE | host::MALFORMED => Err(Error::PermanentResolverFailure),
            _ => Err(Error::TemporaryResolverFailure),
        }
    }
}

impl Event for Lookup {
    fn has_happened(&mut self) -> bool {
        if let Some(answer) = take_answer(&mut self.call) {
            self.found = self.addresses(&answer);
        }
        self.call.is_none()
    }
}

#[export_name = "wasi:sockets/ip-name-lookup#resolve-addresses"]
extern "C" fn resolve_addresses(network: Handle, name: usize, length: usize, out: Out<Result<Handle, Error>>) {
    table::get::<Network>(network);
    out.put(Lookup::begin(canon::bytes(name, length)).map(|lookup| table::add(shared(lookup))));
}

#[export_name = "wasi:sockets/ip-name-lookup#[method]resolve-address-stream.resolve-next-address"]
extern "C" fn resolve_next_address(this: Handle, out: Out<Result<Option<IpAddr>, Error>>) {
    let lookup: Shared<Lookup> = table::get(this);
    crate::tasks::holds(|| lookup.borrow_mut().has_happened());
    out.put(lookup.borrow_mut().found.as_mut().map(VecDeque::pop_front).map_err(|error| *error));
}

#[export_name = "wasi:sockets/ip-name-lookup#[method]resolve-address-stream.subscribe"]
extern "C" fn subscribe(this: Handle) -> Handle {
    poll::subscribe(table::get::<Shared<Lookup>>(this))
}
