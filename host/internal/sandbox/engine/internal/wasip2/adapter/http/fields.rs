//! Headers and trailers. All names and values in them are valid, so none can add a line to a request's head.

use alloc::vec::Vec;

use crate::canon::{self, List, Lower, Out};
use crate::global::{shared, Shared};
use crate::table::{self, Handle};
use crate::text::{self, Text};

/// The headers that belong to the connection, and so to the host. wasmtime has the same list.
const FORBIDDEN: &str = "connection host http2-settings keep-alive proxy-authenticate proxy-authorization \
    proxy-connection transfer-encoding upgrade";

/// The variant header-error.
#[derive(Clone, Copy)]
enum Error {
    InvalidSyntax,
    Forbidden,
    Immutable,
}

impl Lower for Error {
    const SIZE: usize = 1;
    const ALIGN: usize = 1;
    fn store(&self, at: usize) {
        (*self as u8).store(at);
    }
}

type Done = Result<(), Error>;

#[derive(Clone, Default)]
pub struct Fields {
    entries: Vec<(Text, Text)>,
    immutable: bool,
}

pub fn is_token(text: &[u8]) -> bool {
    !text.is_empty() && text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte))
}

fn is_control(byte: u8) -> bool {
    byte.is_ascii_control() && byte != b'\t'
}

fn check_name(name: &[u8]) -> Done {
    if !is_token(name) {
        return Err(Error::InvalidSyntax);
    }
    if text::parts(FORBIDDEN.as_bytes(), b' ').any(|forbidden| forbidden.eq_ignore_ascii_case(name)) {
        return Err(Error::Forbidden);
    }
    Ok(())
}

fn check_value(value: &[u8]) -> Done {
    match value.iter().copied().any(is_control) {
        true => Err(Error::InvalidSyntax),
        false => Ok(()),
    }
}

impl Fields {
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.entries.iter().map(|(name, value)| (name.as_slice(), value.as_slice()))
    }

    pub fn values<'a>(&'a self, wanted: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.entries().filter(move |(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
    }

    pub fn content_length(&self) -> Option<u64> {
        text::number(self.values(b"content-length").next()?.trim_ascii())
    }

    /// Adds a header from outside, unless a guest could not have its name. Control characters are written as in a URL.
    pub fn receive(&mut self, name: &[u8], value: &[u8]) {
        if check_name(name).is_err() {
            return;
        }
        let mut escaped = Text::with_capacity(value.len());
        for &byte in value {
            if is_control(byte) {
                escaped.extend([b'%', text::hex_digit(byte >> 4), text::hex_digit(byte)]);
            } else {
                escaped.push(byte);
            }
        }
        self.entries.push((name.to_ascii_lowercase(), escaped));
    }

    /// Gives the guest a copy that it cannot change.
    pub fn add_immutable(&self) -> Handle {
        table::add(shared(Fields { entries: self.entries.clone(), immutable: true }))
    }

    /// Returns the fields of a handle that the guest gives up.
    pub fn take(handle: Handle) -> Fields {
        table::take::<Shared<Fields>>(handle).take()
    }

    fn check_change(&self, name: &[u8]) -> Done {
        check_name(name)?;
        match self.immutable {
            true => Err(Error::Immutable),
            false => Ok(()),
        }
    }

    fn append(&mut self, name: &[u8], value: &[u8]) -> Done {
        self.check_change(name)?;
        check_value(value)?;
        self.entries.push((name.to_vec(), value.to_vec()));
        Ok(())
    }

    fn set(&mut self, name: &[u8], values: &[&[u8]]) -> Done {
        self.check_change(name)?;
        values.iter().copied().try_for_each(check_value)?;
        self.entries.retain(|(other, _)| !other.eq_ignore_ascii_case(name));
        values.iter().try_for_each(|value| self.append(name, value))
    }
}

fn fields(this: Handle) -> Shared<Fields> {
    table::get(this)
}

#[export_name = "wasi:http/types#[constructor]fields"]
extern "C" fn new() -> Handle {
    table::add(shared(Fields::default()))
}

#[export_name = "wasi:http/types#[static]fields.from-list"]
extern "C" fn from_list(list: usize, length: usize, out: Out<Result<Handle, Error>>) {
    let mut fields = Fields::default();
    let added = canon::pairs(list, length).try_for_each(|(name, value)| fields.append(name, value));
    out.put(added.map(|()| table::add(shared(fields))));
}

#[export_name = "wasi:http/types#[method]fields.get"]
extern "C" fn get(this: Handle, name: usize, length: usize, out: Out<List<&[u8]>>) {
    out.put(List(fields(this).borrow().values(canon::bytes(name, length)).collect()));
}

#[export_name = "wasi:http/types#[method]fields.has"]
extern "C" fn has(this: Handle, name: usize, length: usize) -> bool {
    fields(this).borrow().values(canon::bytes(name, length)).count() > 0
}

#[export_name = "wasi:http/types#[method]fields.set"]
extern "C" fn set(this: Handle, name: usize, length: usize, values: usize, count: usize, out: Out<Done>) {
    let values: Vec<&[u8]> = canon::strings(values, count).collect();
    out.put(fields(this).borrow_mut().set(canon::bytes(name, length), &values));
}

#[export_name = "wasi:http/types#[method]fields.delete"]
extern "C" fn delete(this: Handle, name: usize, length: usize, out: Out<Done>) {
    out.put(fields(this).borrow_mut().set(canon::bytes(name, length), &[]));
}

#[export_name = "wasi:http/types#[method]fields.append"]
extern "C" fn append(this: Handle, name: usize, name_len: usize, value: usize, value_len: usize, out: Out<Done>) {
    out.put(fields(this).borrow_mut().append(canon::bytes(name, name_len), canon::bytes(value, value_len)));
}

#[export_name = "wasi:http/types#[method]fields.entries"]
extern "C" fn entries(this: Handle, out: Out<List<(&[u8], &[u8])>>) {
    out.put(List(fields(this).borrow().entries().collect()));
}

#[export_name = "wasi:http/types#[method]fields.clone"]
extern "C" fn clone(this: Handle) -> Handle {
    let entries = fields(this).borrow().entries.clone();
    table::add(shared(Fields { entries, immutable: false }))
}
