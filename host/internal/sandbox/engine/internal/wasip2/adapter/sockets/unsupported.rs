//! Listening and UDP, which no handler has. Every C library with sockets imports these functions, so they must exist.

use super::socket::socket;
use super::{Done, Error};
use crate::canon::Out;
use crate::host;
use crate::table::{self, Handle};

fn refuse(this: Handle, error: Error) -> Error {
    socket(this);
    error
}

fn refuse_listening(this: Handle) -> Done {
    host::report_refusal("a handler cannot bind a socket or listen; it can connect to the servers in tcp.allow");
    Err(refuse(this, Error::NotSupported))
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.start-bind"]
#[rustfmt::skip]
extern "C" fn start_bind(
    this: Handle, _network: Handle,
    _: u32, _: u32, _: u32, _: u32, _: u32, _: u32, _: u32, _: u32, _: u32, _: u32, _: u32, _: u32,
    out: Out<Done>,
) {
    out.put(refuse_listening(this));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.finish-bind"]
extern "C" fn finish_bind(this: Handle, out: Out<Done>) {
    out.put(Err(refuse(this, Error::NotInProgress)));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.start-listen"]
extern "C" fn start_listen(this: Handle, out: Out<Done>) {
    out.put(refuse_listening(this));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.finish-listen"]
extern "C" fn finish_listen(this: Handle, out: Out<Done>) {
    out.put(Err(refuse(this, Error::NotInProgress)));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.set-listen-backlog-size"]
extern "C" fn set_listen_backlog_size(this: Handle, _size: u64, out: Out<Done>) {
    out.put(Err(refuse(this, Error::NotSupported)));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.accept"]
extern "C" fn accept(this: Handle, out: Out<Result<[Handle; 3], Error>>) {
    out.put(Err(refuse(this, Error::InvalidState)));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.is-listening"]
extern "C" fn is_listening(this: Handle) -> bool {
    socket(this);
    false
}

#[export_name = "wasi:sockets/udp-create-socket#create-udp-socket"]
extern "C" fn create_udp_socket(_family: u32, out: Out<Result<Handle, Error>>) {
    host::report_refusal("a handler has no UDP; it can connect to the servers in tcp.allow");
    out.put(Err(Error::NotSupported));
}

/// Exports methods of UDP's resources. None can be made, so any handle is wrong.
macro_rules! without_resource {
    ($resource:literal: $($name:literal($($Parameter:ty),*) $(-> $Result:ty)?;)+) => {$(
        const _: () = {
            #[export_name = concat!("wasi:sockets/udp#[method]", $resource, ".", $name)]
            extern "C" fn method(this: Handle $(, _: $Parameter)*) $(-> $Result)? {
                table::wrong(this, $resource)
            }
        };
    )+};
}

without_resource! { "udp-socket":
    "start-bind"(u32, u32, u32, u32, u32, u32, u32, u32, u32, u32, u32, u32, u32, u32);
    "finish-bind"(u32);
    "stream"(u32, u32, u32, u32, u32, u32, u32, u32, u32, u32, u32, u32, u32, u32);
    "local-address"(u32);
    "remote-address"(u32);
    "address-family"() -> u32;
    "unicast-hop-limit"(u32);
    "set-unicast-hop-limit"(u32, u32);
    "receive-buffer-size"(u32);
    "set-receive-buffer-size"(u64, u32);
    "send-buffer-size"(u32);
    "set-send-buffer-size"(u64, u32);
    "subscribe"() -> u32;
}

without_resource! { "incoming-datagram-stream":
    "receive"(u64, u32);
    "subscribe"() -> u32;
}

without_resource! { "outgoing-datagram-stream":
    "check-send"(u32);
    "send"(u32, u32, u32);
    "subscribe"() -> u32;
}
