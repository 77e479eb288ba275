//! wasi:cli, except for exit.

use alloc::vec;
use alloc::vec::Vec;

use crate::canon::{List, Lossy, Out};
use crate::global::{shared, Global};
use crate::streams::{self, Error, Failure, Sink, Source, MAX_READ};
use crate::table::Handle;
use crate::text::{self, Text};
use crate::{entry, files, host};

/// Reads the payload of the message during which it was made.
pub struct Payload {
    message: u64,
    offset: usize,
    length: usize,
    piece: Vec<u8>,
}

impl Payload {
    pub fn new(length: usize) -> Payload {
        Payload { message: entry::message(), offset: 0, length, piece: Vec::new() }
    }
}

impl Source for Payload {
    fn read(&mut self, most: usize) -> Result<&[u8], Error> {
        if self.offset == self.length || self.message != entry::message() {
            return Err(Error::Closed);
        }
        self.piece.resize(most.min(MAX_READ).min(self.length - self.offset), 0);
        let got = host::read_payload(&mut self.piece, self.offset);
        self.offset += got;
        Ok(&self.piece[..got])
    }
}

const STDOUT: u32 = 1;
const STDERR: u32 = 2;

struct Console(u32);

impl Sink for Console {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        if self.0 == STDERR && entry::is_command() {
            keep_tail(bytes);
        }
        files::write_all(self.0, bytes, None).map_err(|error| Error::Failed(Failure::File(error)))
    }
}

const TAIL_SIZE: usize = 1 << 10;

/// The end of a command's stderr.
static TAIL: Global<Text> = Global::new(Vec::new());

fn keep_tail(bytes: &[u8]) {
    let mut tail = TAIL.borrow_mut();
    tail.extend_from_slice(&bytes[bytes.len().saturating_sub(2 * TAIL_SIZE)..]);
    if tail.len() >= 2 * TAIL_SIZE {
        // Keep only whole words, because the host would not recognise the rest of a secret.
        let from = tail.len() - TAIL_SIZE;
        let word = tail[from..].iter().position(u8::is_ascii_whitespace).unwrap_or(TAIL_SIZE);
        tail.drain(..from + word);
    }
}

/// Repeats the guest's last line on stderr with a note, because the host takes the error text from there. Indented
/// lines belong to stack traces.
pub fn add_to_last_line(note: &str) {
    let tail = TAIL.borrow();
    let lines = || text::parts(&tail, b'\n').rev().filter(|line| !line.trim_ascii().is_empty());
    let mut line = match lines().find(|line| !line[0].is_ascii_whitespace()).or_else(|| lines().next()) {
        Some(last) => text!("\n", last.trim_ascii(), " (", note, ")"),
        None => text!("\n", note),
    };
    line.push(b'\n');
    if files::write_all(STDERR, &line, None).is_err() {
        host::set_error(line.trim_ascii());
    }
}

/// Preview 1's arguments or environment.
struct Strings {
    all: Vec<u8>,
    addresses: Vec<usize>,
}

impl Strings {
    fn read(
        name: &str,
        sizes: impl Fn(*mut usize, *mut usize) -> u32,
        get: impl Fn(*mut usize, *mut u8) -> u32,
    ) -> Strings {
        let (mut count, mut size) = (0, 0);
        host::must(name, sizes(&mut count, &mut size));
        let (mut all, mut addresses) = (vec![0; size], vec![0; count + 1]);
        host::must(name, get(addresses.as_mut_ptr(), all.as_mut_ptr()));
        addresses[count] = all.as_ptr_range().end as usize;
        Strings { all, addresses }
    }

    /// The host writes one after the other, each with a NUL at its end.
    fn each(&self) -> impl Iterator<Item = &[u8]> {
        let first = self.all.as_ptr() as usize;
        self.addresses.windows(2).map(move |pair| &self.all[pair[0] - first..pair[1] - first - 1])
    }
}

#[export_name = "wasi:cli/environment#get-environment"]
extern "C" fn environment(out: Out<List<(Lossy, Lossy)>>) {
    // SAFETY: read makes room for the sizes that the first function gives.
    let all =
        unsafe { Strings::read("environ_get", |a, b| host::environ_sizes_get(a, b), |a, b| host::environ_get(a, b)) };
    let pairs = all.each().filter_map(|variable| text::cut(variable, b'='));
    out.put(List(pairs.map(|(name, value)| (Lossy(name), Lossy(value))).collect()));
}

#[export_name = "wasi:cli/environment#get-arguments"]
extern "C" fn arguments(out: Out<List<Lossy>>) {
    // SAFETY: as above.
    let all = unsafe { Strings::read("args_get", |a, b| host::args_sizes_get(a, b), |a, b| host::args_get(a, b)) };
    out.put(List(all.each().map(Lossy).collect()));
}

#[export_name = "wasi:cli/environment#initial-cwd"]
extern "C" fn initial_cwd(out: Out<Option<&[u8]>>) {
    out.put(Some(b"/"));
}

/// All handles of stdin share their place in the payload.
static STDIN: Global<Option<streams::Input>> = Global::new(None);

#[export_name = "wasi:cli/stdin#get-stdin"]
extern "C" fn stdin() -> Handle {
    let open = || shared(Payload::new(if entry::is_command() { host::payload_length() } else { 0 })) as streams::Input;
    streams::add_input(STDIN.borrow_mut().get_or_insert_with(open).clone())
}

#[export_name = "wasi:cli/stdout#get-stdout"]
extern "C" fn stdout() -> Handle {
    streams::add_output(shared(Console(STDOUT)))
}

#[export_name = "wasi:cli/stderr#get-stderr"]
extern "C" fn stderr() -> Handle {
    streams::add_output(shared(Console(STDERR)))
}

#[export_name = "wasi:cli/terminal-stdin#get-terminal-stdin"]
extern "C" fn terminal_stdin(out: Out<Option<Handle>>) {
    out.put(None);
}

#[export_name = "wasi:cli/terminal-stdout#get-terminal-stdout"]
extern "C" fn terminal_stdout(out: Out<Option<Handle>>) {
    out.put(None);
}

#[export_name = "wasi:cli/terminal-stderr#get-terminal-stderr"]
extern "C" fn terminal_stderr(out: Out<Option<Handle>>) {
    out.put(None);
}
