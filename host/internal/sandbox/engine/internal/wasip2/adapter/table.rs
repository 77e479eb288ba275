//! The handles that the guest has, and the resources behind them.

use alloc::rc::Rc;
use alloc::vec::Vec;

use crate::global::{Global, Shared};
use crate::trap::{check_canary, trap};
use crate::{files, http, poll, sockets, streams};

pub type Handle = u32;

/// One type of resource. A clone refers to the same thing.
pub trait Kind: Clone {
    const NAME: &'static str;
    fn wrap(self) -> Resource;
    fn find(resource: &Resource) -> Option<&Self>;
}

macro_rules! resources {
    ($($Case:ident($Type:ty) = $name:literal,)+) => {
        pub enum Resource {
            $($Case($Type),)+
        }

        $(impl Kind for $Type {
            const NAME: &'static str = $name;

            fn wrap(self) -> Resource {
                Resource::$Case(self)
            }

            fn find(resource: &Resource) -> Option<&Self> {
                match resource {
                    Resource::$Case(found) => Some(found),
                    _ => None,
                }
            }
        })+
    };
}

resources! {
    Error(Rc<streams::Failure>) = "error",
    Pollable(poll::Pollable) = "pollable",
    Input(streams::Input) = "input-stream",
    Output(streams::Output) = "output-stream",
    Descriptor(Rc<files::Descriptor>) = "descriptor",
    Listing(Shared<files::Listing>) = "directory-entry-stream",
    Network(sockets::Network) = "network",
    Lookup(Shared<sockets::Lookup>) = "resolve-address-stream",
    Socket(Shared<sockets::Socket>) = "tcp-socket",
    Fields(Shared<http::Fields>) = "fields",
    OutgoingRequest(Shared<http::OutgoingRequest>) = "outgoing-request",
    Options(Shared<http::Options>) = "request-options",
    Future(Shared<http::Exchange>) = "future-incoming-response",
    IncomingResponse(Shared<http::IncomingResponse>) = "incoming-response",
    IncomingBody(Shared<http::IncomingBody>) = "incoming-body",
    Trailers(Shared<http::Trailers>) = "future-trailers",
    OutgoingBody(Shared<http::OutgoingBody>) = "outgoing-body",
    IncomingRequest(Shared<http::IncomingRequest>) = "incoming-request",
    OutgoingResponse(Shared<http::OutgoingResponse>) = "outgoing-response",
    Outparam(Shared<http::Reply>) = "response-outparam",
}

enum Slot {
    Used(Resource),
    /// Has the next free handle, or 0.
    Free(Handle),
}

/// A handle is the index of its slot plus 1.
struct Table {
    slots: Vec<Slot>,
    first_free: Handle,
}

static TABLE: Global<Table> = Global::new(Table { slots: Vec::new(), first_free: 0 });

fn index(handle: Handle) -> usize {
    handle.wrapping_sub(1) as usize
}

pub fn add(value: impl Kind) -> Handle {
    insert(value.wrap())
}

fn insert(resource: Resource) -> Handle {
    check_canary();
    let mut table = TABLE.borrow_mut();
    let handle = table.first_free;
    if let Some(&Slot::Free(next)) = table.slots.get(index(handle)) {
        table.first_free = next;
        table.slots[index(handle)] = Slot::Used(resource);
        return handle;
    }
    table.slots.push(Slot::Used(resource));
    table.slots.len() as Handle
}

/// Returns the resource behind a borrowed handle.
pub fn get<T: Kind>(handle: Handle) -> T {
    check_canary();
    match TABLE.borrow().slots.get(index(handle)) {
        Some(Slot::Used(resource)) => T::find(resource).cloned(),
        _ => None,
    }
    .unwrap_or_else(|| wrong(handle, T::NAME))
}

/// Returns the resource behind a handle that the guest gives up.
pub fn take<T: Kind>(handle: Handle) -> T {
    let value = get(handle);
    remove(handle);
    value
}

fn remove(handle: Handle) -> Resource {
    check_canary();
    let mut table = TABLE.borrow_mut();
    let free = Slot::Free(core::mem::replace(&mut table.first_free, handle));
    match table.slots.get_mut(index(handle)).map(|slot| core::mem::replace(slot, free)) {
        Some(Slot::Used(resource)) => resource,
        _ => wrong(handle, "resource"),
    }
}

pub fn wrong(handle: Handle, wanted: &str) -> ! {
    trap(text!("the handler has misused WASI 0.2: the handle ", u64::from(handle), " is not an open ", wanted))
}

#[export_name = "drop"]
extern "C" fn drop_handle(handle: Handle) {
    match remove(handle) {
        Resource::Socket(socket) => socket.borrow_mut().close(),
        Resource::Future(exchange) => exchange.borrow_mut().give_up(),
        Resource::OutgoingBody(body) => body.borrow().abort(),
        _ => {}
    }
}
