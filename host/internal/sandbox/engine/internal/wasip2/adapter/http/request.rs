//! An outgoing request while the guest builds it, and its options.
//!
//! Each part is checked when it is set, so that none can change the meaning of another in the head of http_start.

use super::fields::is_token;
use super::outgoing::Slot;
use super::{Error, Exchange, Fields};
use crate::canon::{self, store_case, Lower, Out};
use crate::global::{shared, Shared};
use crate::table::{self, Handle};
use crate::text::{self, Text};
use crate::trap::misuse;

// The host's limits for a head.
const MAX_METHOD: usize = 32;
const MAX_URL: usize = 16 << 10;
const MAX_HEADERS: usize = 100;
/// Leaves room for the line of options.
const MAX_HEAD: usize = (64 << 10) - 100;

const METHODS: &str = "GET HEAD POST PUT DELETE CONNECT OPTIONS TRACE PATCH";
const SCHEMES: &str = "http https";

/// A method or a scheme. Its variant has a case for each known name, and then the case `other`.
#[derive(Clone)]
pub struct Named {
    known: &'static str,
    name: Text,
}

impl Named {
    pub fn method(name: &str) -> Named {
        Named { known: METHODS, name: text!(name) }
    }

    pub fn scheme(name: &str) -> Named {
        Named { known: SCHEMES, name: text!(name) }
    }

    fn lift(known: &'static str, case: usize, other: usize, length: usize) -> Named {
        let name = text::parts(known.as_bytes(), b' ').nth(case).unwrap_or_else(|| canon::bytes(other, length));
        Named { known, name: name.to_vec() }
    }
}

impl Lower for Named {
    const SIZE: usize = 12;
    const ALIGN: usize = 4;
    fn store(&self, at: usize) {
        let known = || text::parts(self.known.as_bytes(), b' ');
        match known().position(|name| name == self.name) {
            Some(case) => store_case::<Self>(at, case as u8, &()),
            None => store_case::<Self>(at, known().count() as u8, &self.name),
        }
    }
}

fn is_scheme(name: &[u8]) -> bool {
    name.first().is_some_and(u8::is_ascii_alphabetic)
        && name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte))
}

fn is_authority(authority: &[u8]) -> bool {
    let after_address = authority.rsplit(|&byte| byte == b']').next().unwrap_or_default();
    let port = text::cut(after_address, b':').map(|(_, port)| port).filter(|port| !port.is_empty());
    !authority.is_empty()
        && authority.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-._~%:[]".contains(byte))
        && port.is_none_or(|port| text::number(port).is_some_and(|port| port <= u16::MAX.into()))
}

fn is_path(path: &[u8]) -> bool {
    matches!(path, [] | [b'/' | b'?', ..]) && !path.iter().any(|byte| byte.is_ascii_control() || *byte == b' ')
}

pub struct OutgoingRequest {
    method: Named,
    scheme: Option<Named>,
    authority: Option<Text>,
    path: Option<Text>,
    headers: Fields,
    body: Slot,
}

impl OutgoingRequest {
    /// Returns the head without its line of options.
    fn head(&self) -> Result<Text, Error> {
        let scheme = self.scheme.as_ref().map_or(text!("https"), |scheme| scheme.name.to_ascii_lowercase());
        if scheme != b"http" && scheme != b"https" {
            return Err(Error::Protocol);
        }
        let path = self.path.as_deref().unwrap_or_default();
        let path = text::cut(path, b'#').map_or(path, |(before, _)| before);
        let slash = if path.starts_with(b"/") { "" } else { "/" };
        let url = text!(scheme, "://", self.authority.as_ref().ok_or(Error::InvalidUri)?, slash, path);
        let mut head = text!(self.method.name, " ", url, "\n");
        for (name, value) in self.headers.entries() {
            head.extend(text!(name, ": ", value, "\n"));
        }
        if self.method.name.len() > MAX_METHOD || self.method.name == b"CONNECT" {
            Err(Error::InvalidMethod)
        } else if url.len() > MAX_URL {
            Err(Error::UriTooLong)
        } else if head.len() > MAX_HEAD || self.headers.entries().count() > MAX_HEADERS {
            Err(Error::HeadersTooLarge)
        } else {
            Ok(head)
        }
    }

    fn send(&mut self, options: Options) -> Result<Handle, Error> {
        let body = self.body.close(&self.headers, Error::RequestBodySize);
        let head = self.head().inspect_err(|error| body.borrow_mut().refuse((*error).into()))?;
        Ok(table::add(Exchange::begin(head, body, options)))
    }
}

fn request(this: Handle) -> Shared<OutgoingRequest> {
    table::get(this)
}

/// Sets a part if it is valid, and returns WASI's result.
fn set<T>(part: &mut T, value: T, valid: bool) -> u32 {
    if valid {
        *part = value;
    }
    u32::from(!valid)
}

fn optional_text(is_some: u32, text: usize, length: usize) -> Option<Text> {
    (is_some != 0).then(|| canon::bytes(text, length).to_vec())
}

#[export_name = "wasi:http/types#[constructor]outgoing-request"]
extern "C" fn new(headers: Handle) -> Handle {
    let (method, headers) = (Named::method("GET"), Fields::take(headers));
    table::add(shared(OutgoingRequest {
        method,
        scheme: None,
        authority: None,
        path: None,
        headers,
        body: Slot::default(),
    }))
}

#[export_name = "wasi:http/types#[method]outgoing-request.body"]
extern "C" fn body(this: Handle, out: Out<Result<Handle, ()>>) {
    let request = request(this);
    let OutgoingRequest { body, headers, .. } = &mut *request.borrow_mut();
    out.put(body.open(headers, Error::RequestBodySize));
}

#[export_name = "wasi:http/types#[method]outgoing-request.headers"]
extern "C" fn headers(this: Handle) -> Handle {
    request(this).borrow().headers.add_immutable()
}

#[export_name = "wasi:http/types#[method]outgoing-request.method"]
extern "C" fn method(this: Handle, out: Out<Named>) {
    out.put(request(this).borrow().method.clone());
}

#[export_name = "wasi:http/types#[method]outgoing-request.set-method"]
extern "C" fn set_method(this: Handle, case: usize, other: usize, length: usize) -> u32 {
    let method = Named::lift(METHODS, case, other, length);
    let valid = is_token(&method.name);
    set(&mut request(this).borrow_mut().method, method, valid)
}

#[export_name = "wasi:http/types#[method]outgoing-request.scheme"]
extern "C" fn scheme(this: Handle, out: Out<Option<Named>>) {
    out.put(request(this).borrow().scheme.clone());
}

#[export_name = "wasi:http/types#[method]outgoing-request.set-scheme"]
extern "C" fn set_scheme(this: Handle, is_some: u32, case: usize, other: usize, length: usize) -> u32 {
    let scheme = (is_some != 0).then(|| Named::lift(SCHEMES, case, other, length));
    let valid = scheme.as_ref().is_none_or(|scheme| is_scheme(&scheme.name));
    set(&mut request(this).borrow_mut().scheme, scheme, valid)
}

#[export_name = "wasi:http/types#[method]outgoing-request.authority"]
extern "C" fn authority(this: Handle, out: Out<Option<&[u8]>>) {
    out.put(request(this).borrow().authority.as_deref());
}

#[export_name = "wasi:http/types#[method]outgoing-request.set-authority"]
extern "C" fn set_authority(this: Handle, is_some: u32, text: usize, length: usize) -> u32 {
    let authority = optional_text(is_some, text, length);
    let valid = authority.as_deref().is_none_or(is_authority);
    set(&mut request(this).borrow_mut().authority, authority, valid)
}

#[export_name = "wasi:http/types#[method]outgoing-request.path-with-query"]
extern "C" fn path(this: Handle, out: Out<Option<&[u8]>>) {
    out.put(request(this).borrow().path.as_deref());
}

#[export_name = "wasi:http/types#[method]outgoing-request.set-path-with-query"]
extern "C" fn set_path(this: Handle, is_some: u32, text: usize, length: usize) -> u32 {
    let path = optional_text(is_some, text, length);
    let valid = path.as_deref().is_none_or(is_path);
    set(&mut request(this).borrow_mut().path, path, valid)
}

#[export_name = "wasi:http/outgoing-handler#handle"]
extern "C" fn handle(request: Handle, has_options: u32, options: Handle, out: Out<Result<Handle, Error>>) {
    let options = match has_options {
        0 => Options::default(),
        1 => table::take::<Shared<Options>>(options).take(),
        _ => misuse("the options of a request are neither some nor none"),
    };
    out.put(table::take::<Shared<OutgoingRequest>>(request).borrow_mut().send(options));
}

/// The timeouts of a request, in nanoseconds.
#[derive(Default)]
pub struct Options {
    connect: Option<u64>,
    first_byte: Option<u64>,
    pub between_bytes: Option<u64>,
}

impl Options {
    /// A guest cannot see when the host has connected, so the two waits count as one.
    pub fn until_response(&self) -> Option<u64> {
        Some(self.first_byte?.saturating_add(self.connect.unwrap_or(0)))
    }
}

#[export_name = "wasi:http/types#[constructor]request-options"]
extern "C" fn new_options() -> Handle {
    table::add(shared(Options::default()))
}

/// Exports the two functions of a timeout.
macro_rules! timeout {
    ($name:literal, $field:ident) => {
        const _: () = {
            #[export_name = concat!("wasi:http/types#[method]request-options.", $name)]
            extern "C" fn get(this: Handle, out: Out<Option<u64>>) {
                out.put(table::get::<Shared<Options>>(this).borrow().$field);
            }

            #[export_name = concat!("wasi:http/types#[method]request-options.set-", $name)]
            extern "C" fn set(this: Handle, is_some: u32, duration: u64) -> u32 {
                table::get::<Shared<Options>>(this).borrow_mut().$field = (is_some != 0).then_some(duration);
                0
            }
        };
    };
}

timeout!("connect-timeout", connect);
timeout!("first-byte-timeout", first_byte);
timeout!("between-bytes-timeout", between_bytes);
