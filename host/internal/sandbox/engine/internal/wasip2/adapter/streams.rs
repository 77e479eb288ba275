//! wasi:io/streams and wasi:io/error.

use alloc::rc::Rc;
use alloc::vec;

use crate::canon::{self, store_case, Lower, Out};
use crate::global::Shared;
use crate::poll::Pollable;
use crate::table::{self, Handle};
use crate::text::Text;
use crate::trap::misuse;
use crate::{files, http, sockets, tasks};

/// The most bytes that check-write ever permits.
pub const MAX_WRITE: usize = 1 << 20;

/// The most bytes of one read from a source that has to copy them first.
pub const MAX_READ: usize = 64 << 10;

/// What the resource `error` stands for.
#[derive(Clone)]
pub enum Failure {
    File(files::Error),
    Network(sockets::Error, Text),
    Http(http::Error),
}

#[derive(Clone)]
pub enum Error {
    Failed(Failure),
    Closed,
}

impl Lower for Error {
    const SIZE: usize = 8;
    const ALIGN: usize = 4;
    fn store(&self, at: usize) {
        match self {
            Error::Failed(failure) => store_case::<Self>(at, 0, &table::add(Rc::new(failure.clone()))),
            Error::Closed => store_case::<Self>(at, 1, &()),
        }
    }
}

/// No method of a Source or a Sink waits for a server.
pub trait Source {
    /// Returns no bytes if none have arrived.
    fn read(&mut self, most: usize) -> Result<&[u8], Error>;

    /// Reports whether read would return bytes or an error. If not, it asks the host for bytes.
    fn is_readable(&mut self) -> bool {
        true
    }
}

pub trait Sink {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Error>;

    /// Returns how many bytes the guest may write.
    fn room(&mut self) -> Result<usize, Error> {
        Ok(MAX_WRITE)
    }

    /// Reports whether room would return more than 0 or an error.
    fn is_writable(&mut self) -> bool {
        true
    }

    /// After this, room returns 0 until the bytes so far are out.
    fn flush(&mut self) {}
}

pub type Input = Shared<dyn Source>;
pub type Output = Shared<dyn Sink>;

pub fn add_input(input: Input) -> Handle {
    table::add(input)
}

pub fn add_output(output: Output) -> Handle {
    table::add(output)
}

fn size(length: u64) -> usize {
    usize::try_from(length).unwrap_or(usize::MAX)
}

/// Returns an input stream, after it has taken what has arrived.
fn refreshed(this: Handle) -> Input {
    let input: Input = table::get(this);
    tasks::holds(|| input.borrow_mut().is_readable());
    input
}

/// Returns an input stream when it is readable.
fn readable(this: Handle) -> Input {
    let input: Input = table::get(this);
    Pollable::Readable(input.clone()).block();
    input
}

fn room_now(output: &Output) -> Result<usize, Error> {
    tasks::holds(|| output.borrow_mut().is_writable());
    output.borrow_mut().room()
}

fn await_room(output: &Output) -> Result<usize, Error> {
    if !output.borrow_mut().is_writable() {
        Pollable::Writable(output.clone()).block();
    }
    output.borrow_mut().room()
}

fn write_all(output: &Output, mut bytes: &[u8]) -> Result<(), Error> {
    while !bytes.is_empty() {
        let (piece, rest) = bytes.split_at(await_room(output)?.min(bytes.len()));
        output.borrow_mut().write(piece)?;
        bytes = rest;
    }
    Ok(())
}

fn flush_and_wait(output: &Output) -> Result<(), Error> {
    output.borrow_mut().flush();
    await_room(output).map(drop)
}

fn permitted(length: usize) -> usize {
    if length > MAX_WRITE {
        misuse("a write has more bytes than check-write has permitted");
    }
    length
}

fn skip_bytes(input: &Input, length: u64) -> Result<u64, Error> {
    Ok(input.borrow_mut().read(size(length))?.len() as u64)
}

fn copy(input: &Input, output: &Output, most: usize) -> Result<u64, Error> {
    if most == 0 {
        return Ok(0);
    }
    let piece = input.borrow_mut().read(most)?.to_vec(); // both streams may belong to one socket
    output.borrow_mut().write(&piece)?;
    Ok(piece.len() as u64)
}

type Done = Result<(), Error>;
type Count = Result<u64, Error>;

#[export_name = "wasi:io/error#[method]error.to-debug-string"]
extern "C" fn to_debug_string(this: Handle, out: Out<Text>) {
    out.put(match &*table::get::<Rc<Failure>>(this) {
        Failure::File(error) => text!(error.name()),
        Failure::Network(_, why) => why.clone(),
        Failure::Http(error) => error.text(),
    });
}

#[export_name = "wasi:io/streams#[method]input-stream.read"]
extern "C" fn read(this: Handle, length: u64, out: Out<Result<&[u8], Error>>) {
    out.put(refreshed(this).borrow_mut().read(size(length)));
}

#[export_name = "wasi:io/streams#[method]input-stream.blocking-read"]
extern "C" fn blocking_read(this: Handle, length: u64, out: Out<Result<&[u8], Error>>) {
    out.put(readable(this).borrow_mut().read(size(length)));
}

#[export_name = "wasi:io/streams#[method]input-stream.skip"]
extern "C" fn skip(this: Handle, length: u64, out: Out<Count>) {
    out.put(skip_bytes(&refreshed(this), length));
}

#[export_name = "wasi:io/streams#[method]input-stream.blocking-skip"]
extern "C" fn blocking_skip(this: Handle, length: u64, out: Out<Count>) {
    out.put(skip_bytes(&readable(this), length));
}

#[export_name = "wasi:io/streams#[method]input-stream.subscribe"]
extern "C" fn subscribe_input(this: Handle) -> Handle {
    table::add(Pollable::Readable(table::get(this)))
}

#[export_name = "wasi:io/streams#[method]output-stream.check-write"]
extern "C" fn check_write(this: Handle, out: Out<Count>) {
    out.put(room_now(&table::get(this)).map(|room| room as u64));
}

#[export_name = "wasi:io/streams#[method]output-stream.write"]
extern "C" fn write(this: Handle, bytes: usize, length: usize, out: Out<Done>) {
    out.put(table::get::<Output>(this).borrow_mut().write(canon::bytes(bytes, permitted(length))));
}

#[export_name = "wasi:io/streams#[method]output-stream.blocking-write-and-flush"]
extern "C" fn blocking_write_and_flush(this: Handle, bytes: usize, length: usize, out: Out<Done>) {
    let output = table::get(this);
    out.put(write_all(&output, canon::bytes(bytes, length)).and_then(|()| flush_and_wait(&output)));
}

#[export_name = "wasi:io/streams#[method]output-stream.flush"]
extern "C" fn flush(this: Handle, out: Out<Done>) {
    let output: Output = table::get(this);
    output.borrow_mut().flush();
    out.put(output.borrow_mut().room().map(drop));
}

#[export_name = "wasi:io/streams#[method]output-stream.blocking-flush"]
extern "C" fn blocking_flush(this: Handle, out: Out<Done>) {
    out.put(flush_and_wait(&table::get(this)));
}

#[export_name = "wasi:io/streams#[method]output-stream.subscribe"]
extern "C" fn subscribe_output(this: Handle) -> Handle {
    table::add(Pollable::Writable(table::get(this)))
}

#[export_name = "wasi:io/streams#[method]output-stream.write-zeroes"]
extern "C" fn write_zeroes(this: Handle, length: u64, out: Out<Done>) {
    out.put(table::get::<Output>(this).borrow_mut().write(&vec![0; permitted(size(length))]));
}

#[export_name = "wasi:io/streams#[method]output-stream.blocking-write-zeroes-and-flush"]
extern "C" fn blocking_write_zeroes_and_flush(this: Handle, length: u64, out: Out<Done>) {
    let output = table::get(this);
    out.put(write_all(&output, &vec![0; permitted(size(length))]).and_then(|()| flush_and_wait(&output)));
}

#[export_name = "wasi:io/streams#[method]output-stream.splice"]
extern "C" fn splice(this: Handle, from: Handle, length: u64, out: Out<Count>) {
    let output = table::get(this);
    out.put(room_now(&output).and_then(|room| copy(&refreshed(from), &output, room.min(size(length)))));
}

#[export_name = "wasi:io/streams#[method]output-stream.blocking-splice"]
extern "C" fn blocking_splice(this: Handle, from: Handle, length: u64, out: Out<Count>) {
    let output = table::get(this);
    out.put(await_room(&output).and_then(|room| copy(&readable(from), &output, room.min(size(length)))));
}
