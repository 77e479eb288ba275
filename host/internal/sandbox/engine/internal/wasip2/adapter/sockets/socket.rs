//! wasi:sockets/tcp: a socket's states and options, and the choice of its peer.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::connection::Connection;
use super::database::Database;
use super::{address, Done, Error, Network, Peer};
use crate::canon::Out;
use crate::clocks::SECOND;
use crate::global::{shared, Global, Shared};
use crate::poll::{self, Event};
use crate::table::{self, Handle};
use crate::{host, streams, tasks, text};

const POSTGRES_PORT: u16 = 5432;

/// Counts the connections, which the host knows by their numbers.
static CONNECTIONS: Global<u64> = Global::new(0);

#[derive(Clone)]
struct Link {
    peer: Shared<dyn Peer>,
    remote: SocketAddr,
    number: u64,
}

enum State {
    New,
    Connecting(Link),
    Connected(Link),
    Closed,
}

/// The host's socket has its own options. These are only remembered.
struct Options {
    keep_alive: bool,
    idle_time: u64,
    interval: u64,
    probes: u32,
    hop_limit: u8,
    receive_buffer: u64,
    send_buffer: u64,
}

pub struct Socket {
    is_ipv6: bool,
    state: State,
    options: Options,
}

fn is_listed(host: &[u8], port: u16) -> bool {
    let entries = host::call("tcp_allowed", host, &[]).unwrap_or_default(); // it fails without the key tcp
    let ending = text!(":", u64::from(port));
    let listed = text::parts(&entries, b'\n').any(|entry| entry.ends_with(&ending));
    listed
}

fn running<T: Peer + tasks::Task + 'static>(peer: T) -> Shared<dyn Peer> {
    let peer = shared(peer);
    tasks::add(peer.clone());
    peer
}

/// A server in tcp.allow goes first, and then the database, whose name the host checks. All else is refused, and the
/// port decides which of the two the refusal speaks of. The runtime for JavaScript has the same rule.
fn connect(remote: SocketAddr, number: u64) -> Shared<dyn Peer> {
    let (ip, port) = (remote.ip(), remote.port());
    let (host, database) = match address::name_of(ip) {
        Some(name) => (name.clone(), Some(name)),
        None if ip.is_ipv6() => (text!("[", ip, "]"), None),
        None => (text!(ip), (ip == address::DATABASE).then(text::Text::new)),
    };
    if let Some(name) = database.filter(|_| !is_listed(&host, port)) {
        let mut database = Database::new(text!(name, "/", number));
        let is_granted = matches!(database.connected(), Some(Ok(())));
        if !is_granted && port == POSTGRES_PORT {
            // The host explains this refusal only in an error text with its own words, which no socket's error has.
            host::warn(&text!(
                "database connection refused: the handler has no database at the host ",
                host,
                "; set sql = \"NAME\" and connect to the host NAME, or list the server in tcp.allow",
            ));
        }
        if is_granted || port == POSTGRES_PORT {
            return running(database);
        }
    }
    running(Connection::new(text!(host, ":", u64::from(port), "/", number)))
}

impl Socket {
    fn start_connect(&mut self, remote: SocketAddr) -> Done {
        match self.state {
            State::New => {}
            State::Connecting(_) => return Err(Error::ConcurrencyConflict),
            _ => return Err(Error::InvalidState),
        }
        let ip = remote.ip();
        let is_one_host = !ip.is_unspecified() && !ip.is_multicast() && ip != Ipv4Addr::BROADCAST;
        if !is_one_host || remote.port() == 0 || ip.is_ipv6() != self.is_ipv6 || ip.to_canonical() != ip {
            return Err(Error::InvalidArgument);
        }
        *CONNECTIONS.borrow_mut() += 1;
        let number = *CONNECTIONS.borrow();
        self.state = State::Connecting(Link { peer: connect(remote, number), remote, number });
        Ok(())
    }

    fn finish_connect(&mut self) -> Result<(Handle, Handle), Error> {
        let State::Connecting(link) = &self.state else { return Err(Error::NotInProgress) };
        let link = link.clone();
        let connected = link.peer.borrow_mut().connected().ok_or(Error::WouldBlock)?;
        connected.inspect_err(|_| self.close())?;
        let streams = (streams::add_input(link.peer.clone()), streams::add_output(link.peer.clone()));
        self.state = State::Connected(link);
        Ok(streams)
    }

    fn link(&self) -> Result<&Link, Error> {
        match &self.state {
            State::Connected(link) => Ok(link),
            _ => Err(Error::InvalidState),
        }
    }

    /// The real address would differ between hosts, and a replay could not repeat it.
    fn local_address(&self) -> Result<SocketAddr, Error> {
        const FIRST_PORT: u16 = 49152;
        let (State::Connecting(link) | State::Connected(link)) = &self.state else { return Err(Error::InvalidState) };
        let ip: IpAddr = if self.is_ipv6 { Ipv6Addr::LOCALHOST.into() } else { Ipv4Addr::LOCALHOST.into() };
        Ok(SocketAddr::new(ip, FIRST_PORT | link.number as u16))
    }

    pub fn close(&mut self) {
        if let State::Connecting(link) | State::Connected(link) = core::mem::replace(&mut self.state, State::Closed) {
            link.peer.borrow_mut().close();
        }
    }
}

impl Event for Socket {
    fn has_happened(&mut self) -> bool {
        match &self.state {
            State::Connecting(link) => link.peer.borrow_mut().connected().is_some(),
            _ => true,
        }
    }
}

pub fn socket(this: Handle) -> Shared<Socket> {
    table::get(this)
}

#[export_name = "wasi:sockets/tcp-create-socket#create-tcp-socket"]
extern "C" fn create(family: u32, out: Out<Result<Handle, Error>>) {
    let options = Options {
        keep_alive: false,
        idle_time: 7200 * SECOND,
        interval: 75 * SECOND,
        probes: 9,
        hop_limit: 64,
        receive_buffer: 64 << 10,
        send_buffer: 64 << 10,
    };
    out.put(Ok(table::add(shared(Socket { is_ipv6: family != 0, state: State::New, options }))));
}

/// The parameters a to i are the four bytes of an IPv4 address, or else the flow and the eight groups.
#[export_name = "wasi:sockets/tcp#[method]tcp-socket.start-connect"]
#[rustfmt::skip]
extern "C" fn start_connect(
    this: Handle, network: Handle, family: u32, port: u32,
    a: u32, b: u32, c: u32, d: u32, e: u32, f: u32, g: u32, h: u32, i: u32, _scope: u32,
    out: Out<Done>,
) {
    table::get::<Network>(network);
    let ip = match family {
        0 => IpAddr::from([a, b, c, d].map(|byte| byte as u8)),
        _ => IpAddr::from([b, c, d, e, f, g, h, i].map(|group| group as u16)),
    };
    out.put(socket(this).borrow_mut().start_connect(SocketAddr::new(ip, port as u16)));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.finish-connect"]
extern "C" fn finish_connect(this: Handle, out: Out<Result<(Handle, Handle), Error>>) {
    let socket = socket(this);
    tasks::holds(|| socket.borrow_mut().has_happened());
    out.put(socket.borrow_mut().finish_connect());
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.subscribe"]
extern "C" fn subscribe(this: Handle) -> Handle {
    poll::subscribe(socket(this))
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.shutdown"]
extern "C" fn shutdown(this: Handle, sides: u32, out: Out<Done>) {
    const RECEIVE: u32 = 0;
    const SEND: u32 = 1;
    out.put(socket(this).borrow().link().map(|link| {
        if sides != SEND {
            link.peer.borrow_mut().end_reading();
        }
        if sides != RECEIVE {
            link.peer.borrow_mut().end_writing();
        }
    }));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.local-address"]
extern "C" fn local_address(this: Handle, out: Out<Result<SocketAddr, Error>>) {
    out.put(socket(this).borrow().local_address());
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.remote-address"]
extern "C" fn remote_address(this: Handle, out: Out<Result<SocketAddr, Error>>) {
    out.put(socket(this).borrow().link().map(|link| link.remote));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.address-family"]
extern "C" fn address_family(this: Handle) -> u32 {
    socket(this).borrow().is_ipv6.into()
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.keep-alive-enabled"]
extern "C" fn keep_alive(this: Handle, out: Out<Result<bool, Error>>) {
    out.put(Ok(socket(this).borrow().options.keep_alive));
}

#[export_name = "wasi:sockets/tcp#[method]tcp-socket.set-keep-alive-enabled"]
extern "C" fn set_keep_alive(this: Handle, enabled: u32, out: Out<Done>) {
    socket(this).borrow_mut().options.keep_alive = enabled != 0;
    out.put(Ok(()));
}

/// Exports the two functions of an option whose value is a number above 0.
macro_rules! numeric_option {
    ($name:literal, $field:ident: $Value:ty, $Parameter:ty) => {
        const _: () = {
            #[export_name = concat!("wasi:sockets/tcp#[method]tcp-socket.", $name)]
            extern "C" fn get(this: Handle, out: Out<Result<$Value, Error>>) {
                out.put(Ok(socket(this).borrow().options.$field));
            }

            #[export_name = concat!("wasi:sockets/tcp#[method]tcp-socket.set-", $name)]
            extern "C" fn set(this: Handle, value: $Parameter, out: Out<Done>) {
                let socket = socket(this);
                if value == 0 {
                    return out.put(Err(Error::InvalidArgument));
                }
                socket.borrow_mut().options.$field = value as $Value;
                out.put(Ok(()));
            }
        };
    };
}

numeric_option!("keep-alive-idle-time", idle_time: u64, u64);
numeric_option!("keep-alive-interval", interval: u64, u64);
numeric_option!("keep-alive-count", probes: u32, u32);
numeric_option!("hop-limit", hop_limit: u8, u32);
numeric_option!("receive-buffer-size", receive_buffer: u64, u64);
numeric_option!("send-buffer-size", send_buffer: u64, u64);
