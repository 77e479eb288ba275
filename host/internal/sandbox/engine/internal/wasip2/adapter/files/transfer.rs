//! Reading and writing files. Nothing is buffered: a write has reached the host when it returns.

// SAFETY, for the whole file: the host stays within the spans that it is given.

use alloc::rc::Rc;
use alloc::vec::Vec;

use super::descriptor::{opened, READ, WRITE};
use super::error::check;
use super::{preview1, Descriptor, Done, Error};
use crate::canon::{self, Out};
use crate::global::shared;
use crate::host;
use crate::streams::{self, Sink, Source, MAX_READ};
use crate::table::Handle;

fn read_at(file: &Descriptor, offset: u64, most: usize, to: &mut Vec<u8>) -> Done {
    let (most, mut got) = (most.min(MAX_READ), 0);
    to.clear();
    to.reserve_exact(most);
    check(unsafe { preview1::fd_pread(file.fd, &[to.as_mut_ptr() as usize, most], 1, offset, &mut got) })?;
    unsafe { to.set_len(got) };
    Ok(())
}

/// Writes at an offset, or else at the descriptor's own position.
pub fn write_all(fd: u32, mut bytes: &[u8], mut offset: Option<u64>) -> Done {
    while !bytes.is_empty() {
        let (span, mut written) = ([bytes.as_ptr() as usize, bytes.len()], 0);
        check(match offset {
            Some(offset) => unsafe { preview1::fd_pwrite(fd, &span, 1, offset, &mut written) },
            None => unsafe { host::fd_write(fd, &span, 1, &mut written) },
        })?;
        if written == 0 {
            return Err(Error::IO);
        }
        bytes = &bytes[written..];
        offset = offset.map(|offset| offset + written as u64);
    }
    Ok(())
}

struct Reader {
    file: Rc<Descriptor>,
    offset: u64,
    piece: Vec<u8>,
}

impl Source for Reader {
    fn read(&mut self, most: usize) -> Result<&[u8], streams::Error> {
        read_at(&self.file, self.offset, most, &mut self.piece)?;
        if self.piece.is_empty() && most > 0 {
            return Err(streams::Error::Closed);
        }
        self.offset += self.piece.len() as u64;
        Ok(&self.piece)
    }
}

enum Writer {
    At(Rc<Descriptor>, u64),
    /// The host finds the end for each write, so that runs which append to the same file do not overwrite each other.
    Appending(Descriptor),
    /// For a file that was renamed or removed since it was opened.
    AtEnd(Rc<Descriptor>),
}

impl Sink for Writer {
    fn write(&mut self, bytes: &[u8]) -> Result<(), streams::Error> {
        match self {
            Writer::At(file, offset) => {
                write_all(file.fd, bytes, Some(*offset))?;
                *offset += bytes.len() as u64;
            }
            Writer::Appending(file) => write_all(file.fd, bytes, None)?,
            Writer::AtEnd(file) => write_all(file.fd, bytes, Some(file.stat()?.size))?,
        }
        Ok(())
    }
}

/// Returns a file that was opened with a flag.
fn opened_to(flag: u8, this: Handle) -> Result<Rc<Descriptor>, Error> {
    Some(opened(this)?).filter(|file| file.flags & flag != 0).ok_or(Error::BAD_DESCRIPTOR)
}

#[export_name = "wasi:filesystem/types#[method]descriptor.read-via-stream"]
extern "C" fn read_via_stream(this: Handle, offset: u64, out: Out<Result<Handle, Error>>) {
    out.put(opened_to(READ, this).map(|file| streams::add_input(shared(Reader { file, offset, piece: Vec::new() }))));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.write-via-stream"]
extern "C" fn write_via_stream(this: Handle, offset: u64, out: Out<Result<Handle, Error>>) {
    out.put(opened_to(WRITE, this).map(|file| streams::add_output(shared(Writer::At(file, offset)))));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.append-via-stream"]
extern "C" fn append_via_stream(this: Handle, out: Out<Result<Handle, Error>>) {
    let writer =
        opened_to(WRITE, this).map(|file| file.reopen_to_append().map_or(Writer::AtEnd(file), Writer::Appending));
    out.put(writer.map(|writer| streams::add_output(shared(writer))));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.read"]
extern "C" fn read(this: Handle, length: u64, offset: u64, out: Out<Result<(Vec<u8>, bool), Error>>) {
    out.put(opened_to(READ, this).and_then(|file| {
        let mut bytes = Vec::new();
        read_at(&file, offset, length.min(MAX_READ as u64) as usize, &mut bytes)?;
        let at_end = bytes.is_empty() && length > 0;
        Ok((bytes, at_end))
    }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.write"]
extern "C" fn write(this: Handle, bytes: usize, length: usize, offset: u64, out: Out<Result<u64, Error>>) {
    let written = opened_to(WRITE, this).and_then(|file| write_all(file.fd, canon::bytes(bytes, length), Some(offset)));
    out.put(written.map(|()| length as u64));
}
