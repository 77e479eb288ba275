//! The SDK for handlers in Rust. It is one file without dependencies, for Rust 1.63 and later in edition 2021.
//! `guesthand sdk --lang rust` copies it into a project as the module `guesthand`, with `guesthand::testing` for unit tests.
//!
//! A handler is a function that gets a message and returns a [`Result`]:
//!
//! ```ignore
//! mod guesthand;
//! use guesthand::{decoded, permanent, retry_after, Context, Message};
//!
//! #[no_mangle]
//! pub extern "C" fn handle() -> i64 {
//!     guesthand::run(on_message)
//! }
//!
//! fn on_message(m: &Message) -> guesthand::Result {
//!     let order: Order = decoded(serde_json::from_slice(&m.payload()))?; // not an Order: permanent
//!     if order.items.is_empty() {
//!         Err(permanent("no items"))?;
//!     }
//!     let bank = connect().map_err(|e| retry_after(e, Duration::from_secs(30)))?;
//!     let receipt = bank.charge(&order).context("charge")?; // a retry, unless the error is marked
//!     m.write(receipt.as_bytes())?;
//!     Ok(())
//! }
//! ```
//!
//! This is a native module. Build it as a `cdylib` for wasm32-wasip1 (wasm32-wasi before Rust 1.78); for
//! wasm32-unknown-unknown, the clock of `std` panics. Crates that open sockets, such as `postgres`, need
//! wasm32-wasip2 and `-C link-arg=--skip-wit-component`. A command is a program for wasm32-wasip1:
//!
//! ```ignore
//! fn main() {
//!     guesthand::run_command(on_message)
//! }
//! ```
//!
//! # Outcomes
//!
//! If the handler returns `Ok`, the message has succeeded. If it returns an error, the host retries the message
//! with the backoff of its retry policy. To choose another outcome, mark the error with [`permanent`], [`reject`],
//! [`retry_after`], [`delay`] or [`pause`]. The mark stays if you add a [`Context`], or if the error is the
//! `source()` of another one. If an error has several marks, the outermost one counts. A panic is a retry, and its
//! text becomes the error text.
//!
//! # Without std
//!
//! With the feature `no_std` (`--cfg 'feature="no_std"'`) this file needs only `core`, and a module has only a few
//! KiB. Error texts are then cut at 512 bytes. Functions that return a `Vec` or `String` do not exist; use the ones
//! that end in `_into`. Streams, connections and lists of members need [`call_into`]. This file then also contains
//! the panic handler.
//!
//! # Permissions
//!
//! [`fetch`], [`send`], [`open_cohort`], [`tcp`] and the `kv_` functions fail with [`Answer::NotGranted`] unless the
//! host's configuration allows them for this handler.
#![allow(dead_code, unknown_lints, unexpected_cfgs)]
#![allow(clippy::manual_is_multiple_of)] // Rust 1.63 does not have it
#![allow(clippy::result_large_err)] // without std, an error holds its text

use core::fmt::{self, Display, Write};
use core::sync::atomic::{AtomicI32, Ordering::Relaxed};
use core::time::Duration;

#[cfg(not(feature = "no_std"))]
use std::error::Error as StdError;

/// The result of a handler. `?` accepts any error, and also a `&str` or `String`.
#[cfg(not(feature = "no_std"))]
pub type Result<T = (), E = Box<dyn StdError>> = core::result::Result<T, E>;
/// The result of a handler. `?` accepts an [`Error`], a `&str`, and the parsing errors of `core`.
#[cfg(feature = "no_std")]
pub type Result<T = (), E = Error> = core::result::Result<T, E>;

/// Passes the current message to `handle` and returns the outcome. Call it in the exported function
/// `handle` of a native module.
pub fn run<E: Cause>(handle: fn(&Message) -> core::result::Result<(), E>) -> i64 {
    #[cfg(target_env = "p2")]
    constructors::run_once(); // for wasip1, the linker does this
    finish(handle).map_or(0, |e| {
        let o = e.outcome();
        (o.delay_ms << 8) as i64 | i64::from(o.code)
    })
}

/// Runs the module's constructors, and then `prepare`. Call it in the exported function `_initialize` of a native
/// module. Each message then begins with a copy of the memory that `prepare` has left. No message has arrived yet, so
/// only [`config`], [`log`] and connecting to the database work. After an error, the host refuses the module.
///
/// ```ignore
/// #[no_mangle]
/// pub extern "C" fn _initialize() {
///     guesthand::start(load_templates)
/// }
/// ```
#[track_caller]
pub fn start<E: Cause>(prepare: fn() -> core::result::Result<(), E>) {
    #[cfg(target_family = "wasm")]
    constructors::run_once();
    if let Err(e) = prepare() {
        let e = e.into_error();
        #[cfg(feature = "no_std")]
        log(Level::Error, e.text.as_str()); // with std, the panic's text reaches the log
        panic!("{}", e);
    }
}

/// The C library, and crates such as `inventory`, have functions that must run before all others.
#[cfg(target_family = "wasm")]
mod constructors {
    use core::sync::atomic::{AtomicBool, Ordering::Relaxed};

    static HAVE_RUN: AtomicBool = AtomicBool::new(false);

    /// Notices if other code has run them, such as the C library's crt1-reactor.o.
    #[cfg(target_env = "p2")]
    #[link_section = ".init_array"]
    #[used]
    static NOTE: extern "C" fn() = {
        extern "C" fn note() {
            HAVE_RUN.store(true, Relaxed);
        }
        note
    };

    /// It is inline so that only its callers refer to the symbol. Any reference stops the linker from adding the call
    /// to each export.
    #[inline(always)]
    pub(super) fn run_once() {
        extern "C" {
            fn __wasm_call_ctors();
        }
        if !HAVE_RUN.swap(true, Relaxed) {
            unsafe { __wasm_call_ctors() }
        }
    }
}

/// Passes the current message to `handle` and exits with the outcome. Call it in `main` of a command. An
/// exit code holds only whole seconds, so delays are rounded up. A delay of more than 194 days becomes a
/// retry.
#[cfg(not(feature = "no_std"))]
pub fn run_command<E: Cause>(handle: fn(&Message) -> core::result::Result<(), E>) {
    let e = match finish(handle) {
        Some(e) => e,
        None => std::process::exit(0),
    };
    let o = e.outcome();
    let seconds = o.delay_ms / 1000 + u64::from(o.delay_ms % 1000 > 0);
    if seconds >= 1 << 24 {
        write_error(&format!(
            "the delay does not fit a command's exit code: {}",
            e
        ));
        std::process::exit(1);
    }
    std::process::exit((seconds as i32) << 8 | i32::from(o.code))
}

/// Runs the handler and sends its error text to the host. Returns `None` for success.
fn finish<E: Cause>(handle: fn(&Message) -> core::result::Result<(), E>) -> Option<Error> {
    #[cfg(all(target_family = "wasm", not(feature = "no_std")))] // in a test, it would hide all failures
    {
        static HOOK: std::sync::Once = std::sync::Once::new();
        HOOK.call_once(|| {
            std::panic::set_hook(Box::new(|info| {
                let what = info.payload();
                let what = match (what.downcast_ref::<&str>(), what.downcast_ref::<String>()) {
                    (Some(text), _) => text,
                    (_, Some(text)) => text.as_str(),
                    _ => "something that is no text",
                };
                // Since Rust 1.73, the default text has several lines. This one has one.
                write_error(&match info.location() {
                    Some(place) => format!("panicked at '{}', {}", what, place),
                    None => format!("panicked at '{}'", what),
                });
            }))
        });
    }
    let e = handle(&Message(())).err()?.into_error();
    if !e.text.is_empty() {
        write_error(e.text.as_str());
    }
    Some(e)
}

fn write_error(text: &str) {
    unsafe { host::error_write(text.as_ptr(), text.len()) };
}

#[cfg(feature = "no_std")]
#[panic_handler]
fn on_panic(info: &core::panic::PanicInfo) -> ! {
    let mut text = Text::new();
    let _ = write!(text, "{}", info); // a text that is too long is cut
    write_error(text.as_str());
    core::arch::wasm32::unreachable()
}

// ---- Outcomes

const RETRY: u8 = 1;
const RETRY_AFTER: u8 = 10;
const DELAY: u8 = 11;
const PERMANENT: u8 = 12;
const REJECT: u8 = 13;
const PAUSE: u8 = 14;

/// What the host does with the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    code: u8,
    pub(crate) delay_ms: u64,
}

impl Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(match self.code {
            RETRY_AFTER => "retry-after",
            DELAY => "delay",
            PERMANENT => "permanent",
            REJECT => "reject",
            PAUSE => "pause",
            _ => "retry",
        })
    }
}

/// Marks an ordinary failure: the host retries the message after the policy's backoff. This is the default
/// for all errors, so use it only to replace another mark.
pub fn retry(cause: impl Cause) -> Error {
    cause.into_error().marked(RETRY, Duration::ZERO)
}

/// Marks a failure that the host retries after `wait`, instead of the policy's backoff. Zero means the
/// backoff.
pub fn retry_after(cause: impl Cause, wait: Duration) -> Error {
    cause.into_error().marked(RETRY_AFTER, wait)
}

/// Asks the host to run the message again after `wait`, which is at least 1 s. This does not count as a
/// failure. The cause says what the handler is waiting for, and may be `""`.
pub fn delay(cause: impl Cause, wait: Duration) -> Error {
    cause.into_error().marked(DELAY, wait)
}

/// Marks a failure that a retry cannot fix. The message becomes a dead letter. The cause may be `""`.
pub fn permanent(cause: impl Cause) -> Error {
    cause.into_error().marked(PERMANENT, Duration::ZERO)
}

/// Leaves the message to the broker's own policy for rejected messages.
pub fn reject(cause: impl Cause) -> Error {
    cause.into_error().marked(REJECT, Duration::ZERO)
}

/// Like [`delay`], and this host also starts no other message of this job for `wait`.
pub fn pause(cause: impl Cause, wait: Duration) -> Error {
    cause.into_error().marked(PAUSE, wait)
}

/// Makes the error of decoding the payload permanent.
pub fn decoded<T, E: Cause>(r: core::result::Result<T, E>) -> core::result::Result<T, Error> {
    r.context("decode the payload").map_err(permanent)
}

/// An error with its text. It can have a mark, and the error of a host call that caused it.
pub struct Error {
    outcome: Option<Outcome>,
    answer: Option<Answer>,
    text: Text,
}

impl Error {
    /// Creates an error without a mark, which is a retry.
    pub fn new(text: impl Display) -> Error {
        let mut e = Error {
            outcome: None,
            answer: None,
            text: Text::new(),
        };
        let _ = write!(e.text, "{}", text); // without std, a text that is too long is cut
        e
    }

    /// The error of the host call that caused this error.
    pub fn answer(&self) -> Option<Answer> {
        self.answer
    }

    pub(crate) fn outcome(&self) -> Outcome {
        self.outcome.unwrap_or(Outcome {
            code: RETRY,
            delay_ms: 0,
        })
    }

    fn marked(mut self, code: u8, wait: Duration) -> Error {
        self.outcome = Some(Outcome {
            code,
            delay_ms: millis(wait).min(1 << 54),
        });
        self
    }

    fn host(doing: impl Display, n: i32) -> Error {
        let answer = Answer::from(n);
        let mut e = Error::new(format_args!("{}: {}", doing, answer));
        e.answer = Some(answer);
        e
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self.outcome {
            Some(o) if self.text.is_empty() => o.fmt(f),
            _ => f.write_str(self.text.as_str()),
        }
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} ({:?})", self, self.outcome)
    }
}

#[cfg(not(feature = "no_std"))]
impl StdError for Error {}

#[cfg(not(feature = "no_std"))]
impl Error {
    fn into_io(self) -> std::io::Error {
        std::io::Error::new(self.io_kind(), self)
    }

    fn io_kind(&self) -> std::io::ErrorKind {
        use std::io::ErrorKind;
        match self.answer {
            Some(Answer::NotGranted) => ErrorKind::PermissionDenied,
            Some(Answer::Malformed) => ErrorKind::InvalidInput,
            Some(Answer::TimedOut) => ErrorKind::TimedOut,
            _ => ErrorKind::Other,
        }
    }
}

/// Values that can become an [`Error`]: any error, a `&str`, or a `String`. Without std: an [`Error`], a
/// `&str`, and the parsing errors of `core`.
pub trait Cause {
    fn into_error(self) -> Error;
}

#[cfg(not(feature = "no_std"))]
impl<E: Into<Box<dyn StdError>>> Cause for E {
    fn into_error(self) -> Error {
        let top = match self.into().downcast::<Error>() {
            Ok(own) => return *own,
            Err(other) => other,
        };
        let mut e = Error::new(&top);
        let mut next = top.source();
        while let Some(cause) = next {
            let text = cause.to_string();
            if !e.text.contains(&text) {
                e.text = e.text + ": " + &text;
            }
            if let Some(own) = cause.downcast_ref::<Error>() {
                e.outcome = own.outcome;
                e.answer = own.answer;
                break;
            }
            next = cause.source();
        }
        e
    }
}

#[cfg(feature = "no_std")]
mod causes {
    use super::{Cause, Error};

    impl Cause for Error {
        fn into_error(self) -> Error {
            self
        }
    }

    macro_rules! cause {
        ($($t:ty),*) => {$(
            impl Cause for $t {
                fn into_error(self) -> Error {
                    Error::new(self)
                }
            }
            impl From<$t> for Error {
                fn from(e: $t) -> Error {
                    Error::new(e)
                }
            }
        )*};
    }
    cause!(
        &str,
        core::fmt::Error,
        core::str::Utf8Error,
        core::str::ParseBoolError
    );
    cause!(
        core::num::ParseIntError,
        core::num::ParseFloatError,
        core::num::TryFromIntError
    );
}

/// Adds words before the text of an error, and keeps its mark.
pub trait Context<T> {
    fn context(self, what: impl Display) -> core::result::Result<T, Error>;
}

impl<T, E: Cause> Context<T> for core::result::Result<T, E> {
    fn context(self, what: impl Display) -> core::result::Result<T, Error> {
        self.map_err(|e| {
            let inner = e.into_error();
            let mut outer = Error::new(format_args!("{}: {}", what, inner));
            outer.outcome = inner.outcome;
            outer.answer = inner.answer;
            outer
        })
    }
}

/// The errors of host calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Absent,
    NotGranted,
    /// Too large, or over a quota.
    TooLarge,
    /// An I/O error.
    Unavailable,
    Malformed,
    TimedOut,
    Other(i32),
}

impl From<i32> for Answer {
    fn from(n: i32) -> Answer {
        match n {
            -1 => Answer::Absent,
            -2 => Answer::NotGranted,
            -3 => Answer::TooLarge,
            -4 => Answer::Unavailable,
            -5 => Answer::Malformed,
            -6 => Answer::TimedOut,
            other => Answer::Other(other),
        }
    }
}

impl Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(match self {
            Answer::Absent => "absent",
            Answer::NotGranted => "not granted",
            Answer::TooLarge => "too large",
            Answer::Unavailable => "not available",
            Answer::Malformed => "malformed",
            Answer::TimedOut => "timed out",
            Answer::Other(n) => return write!(f, "host error {}", n),
        })
    }
}

/// Rounds up, so that a delay is never too short, and never becomes zero.
fn millis(d: Duration) -> u64 {
    d.as_millis().min(1 << 62) as u64 + u64::from(d.subsec_nanos() % 1_000_000 > 0)
}

/// Converts the return value of a host call. A negative value is an error.
fn asked(doing: impl Display, n: i32) -> core::result::Result<usize, Error> {
    if n < 0 {
        return Err(Error::host(doing, n));
    }
    Ok(n as usize)
}

// ---- The message

/// The current message. Its methods read the values from the host.
pub struct Message(pub(crate) ());

impl Message {
    /// The payload.
    #[cfg(not(feature = "no_std"))]
    pub fn payload(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.payload_size()];
        let n = self.payload_into(&mut bytes).len();
        bytes.truncate(n);
        bytes
    }

    /// The size of the payload in bytes.
    pub fn payload_size(&self) -> usize {
        unsafe { host::payload_size() as usize }
    }

    /// Reads the payload into `buf`, as much of it as fits.
    pub fn payload_into<'a>(&self, buf: &'a mut [u8]) -> &'a [u8] {
        let n = unsafe { host::payload_read(buf.as_mut_ptr(), buf.len(), 0) };
        &buf[..n as usize]
    }

    /// Parses the payload, for example as a number. It skips a byte order mark. An error is permanent. For
    /// other formats, see [`decoded`].
    #[cfg(not(feature = "no_std"))]
    pub fn parse<T: std::str::FromStr>(&self) -> core::result::Result<T, Error>
    where
        T::Err: Cause,
    {
        let text = decoded(String::from_utf8(self.payload()))?;
        decoded(text.trim_start_matches('\u{feff}').trim().parse())
    }

    /// Appends to the result, which the host uses if the run succeeds. The error is `TooLarge` if the
    /// result is over the handler's limit.
    pub fn write(&self, bytes: &[u8]) -> core::result::Result<(), Error> {
        let n = unsafe { host::result_write(bytes.as_ptr(), bytes.len()) };
        asked("write the result", n).map(drop)
    }

    /// The number of this run, starting at 1. The next four methods return how many earlier runs ended in
    /// which way.
    pub fn attempt(&self) -> u32 {
        number("attempt") as u32
    }
    pub fn failures(&self) -> u32 {
        number("failures") as u32
    }
    pub fn delays(&self) -> u32 {
        number("delays") as u32
    }
    pub fn stalls(&self) -> u32 {
        number("stalls") as u32
    }
    pub fn interruptions(&self) -> u32 {
        number("interruptions") as u32
    }

    /// The most failures that the message may have, or 0 if there is no limit.
    pub fn max_attempts(&self) -> u32 {
        number("max_attempts") as u32
    }

    /// The time when the message was sent, in Unix milliseconds, or 0 if it is unknown.
    pub fn enqueued_at(&self) -> u64 {
        number("enqueued_at")
    }

    /// The time when the host will stop this run, in Unix milliseconds. See [`remaining`].
    pub fn deadline(&self) -> u64 {
        number("deadline")
    }

    /// What `set_state` has stored in this run or an earlier one.
    #[cfg(not(feature = "no_std"))]
    pub fn state(&self) -> Vec<u8> {
        sized(|p, n| unsafe { host::state_read(p, n) }).unwrap_or_default()
    }

    /// Reads the state into `buf`, as much of it as fits. 4096 bytes are always enough.
    pub fn state_into<'a>(&self, buf: &'a mut [u8]) -> &'a [u8] {
        let n = unsafe { host::state_read(buf.as_mut_ptr(), buf.len()) };
        let n = (n as usize).min(buf.len());
        &buf[..n]
    }

    /// Stores up to 4 KiB for the next run of this message, which may be on another host. The host keeps
    /// the state if the handler returns a retry, retry-after, delay or pause. It does not keep it after a
    /// panic.
    pub fn set_state(&self, bytes: &[u8]) -> core::result::Result<(), Error> {
        let n = unsafe { host::state_write(bytes.as_ptr(), bytes.len()) };
        asked("write the state", n).map(drop)
    }
}

#[cfg(not(feature = "no_std"))]
impl Message {
    /// The id of the message. It is the same in every run.
    pub fn id(&self) -> String {
        attribute("id").unwrap_or_default()
    }

    /// The name of the job.
    pub fn job(&self) -> String {
        attribute("job").unwrap_or_default()
    }

    /// The queue of the message.
    pub fn queue(&self) -> String {
        attribute("queue").unwrap_or_default()
    }

    /// The NATS subject or routing key of the message, or else the job that it names.
    pub fn subject(&self) -> String {
        attribute("subject").unwrap_or_default()
    }

    /// The names of the message's headers.
    pub fn headers(&self) -> Vec<String> {
        attribute("headers")
            .unwrap_or_default()
            .lines()
            .map(String::from)
            .collect()
    }

    /// The first value of a header. Upper and lower case compare as equal.
    pub fn header(&self, name: &str) -> Option<String> {
        attribute(&format!("header.{}", name))
    }

    /// The W3C trace context of the message.
    pub fn traceparent(&self) -> Option<String> {
        attribute("traceparent")
    }
}

/// A value from the handler's configuration.
#[cfg(not(feature = "no_std"))]
pub fn config(name: &str) -> Option<String> {
    attribute(&format!("config.{}", name))
}

/// A secret from the handler's configuration.
#[cfg(not(feature = "no_std"))]
pub fn secret(name: &str) -> Option<String> {
    attribute(&format!("secret.{}", name))
}

/// A custom section of this module.
#[cfg(not(feature = "no_std"))]
pub fn section(name: &str) -> Option<Vec<u8>> {
    let name = format!("section.{}", name);
    sized(|p, n| unsafe { host::attribute_read(name.as_ptr(), name.len(), p, n) })
}

/// An attribute by its name in the ABI, for example `"id"` or `"header.Content-Type"`.
#[cfg(not(feature = "no_std"))]
pub fn attribute(name: &str) -> Option<String> {
    sized(|p, n| unsafe { host::attribute_read(name.as_ptr(), name.len(), p, n) })
        .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads an attribute into `buf`, as much of it as fits. The names are `"id"`, `"job"`, `"queue"`, `"subject"`,
/// `"headers"` (one per line), `"traceparent"`, `"header.NAME"`, `"config.NAME"`, `"secret.NAME"` and
/// `"section.NAME"`.
pub fn attribute_into<'a>(name: &str, buf: &'a mut [u8]) -> Option<&'a [u8]> {
    let n = unsafe { host::attribute_read(name.as_ptr(), name.len(), buf.as_mut_ptr(), buf.len()) };
    if n < 0 {
        return None;
    }
    let n = (n as usize).min(buf.len());
    Some(&buf[..n])
}

fn number(name: &str) -> u64 {
    let digits = &mut [0; 24];
    decimal(attribute_into(name, digits).unwrap_or_default())
}

fn decimal(digits: &[u8]) -> u64 {
    digits
        .iter()
        .filter(|d| d.is_ascii_digit())
        .fold(0, |n, d| n * 10 + u64::from(d - b'0'))
}

/// The time until the run's deadline. If the host is stopping, it is the time until the end of its drain.
/// At zero, the handler should return at once.
pub fn remaining() -> Duration {
    Duration::from_millis(unsafe { host::remaining() }.max(0) as u64)
}

/// The severity of a log line, with the values of Go's log/slog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Debug = -4,
    Info = 0,
    Warn = 4,
    Error = 8,
}

/// Writes a line to the host's log.
pub fn log(level: Level, text: &str) {
    unsafe { host::log_write(level as i32, text.as_ptr(), text.len()) }
}

// ---- HTTP

/// An HTTP request.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub method: &'a str,
    pub url: &'a str,
    pub headers: &'a [(&'a str, &'a str)],
    pub body: &'a [u8],
}

impl Default for Request<'_> {
    fn default() -> Self {
        Request {
            method: "GET",
            url: "",
            headers: &[],
            body: &[],
        }
    }
}

/// An HTTP response. The host keeps only the latest one. So if a response is still in scope at the next
/// [`fetch`] or [`Fetch::wait`], it is copied into the handler's memory; drop a large one first. Without std
/// it is not copied, and reading it panics.
pub struct Response {
    pub status: u16,
    content: Content,
}

/// Sends an HTTP request and returns the response, whatever its status is. It returns an error only if
/// there was no response. [`Response::check`] turns a status into an error. Without std, the URL and the
/// headers together can have 2048 bytes.
pub fn fetch(r: &Request) -> core::result::Result<Response, Error> {
    r.exchange(&"")
}

/// Changes how the host makes a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FetchOption {
    /// A redirect is the response. Otherwise the host follows it.
    NoRedirects,
    /// The response has the header `:peer`, the server's address and port, unless the host uses a proxy.
    Peer,
}

/// Like [`fetch`], with options.
pub fn fetch_with(r: &Request, options: &[FetchOption]) -> core::result::Result<Response, Error> {
    match options {
        [] => fetch(r),
        _ => r.exchange(&OptionsLine(options)),
    }
}

/// The last line of a request's head. More words can follow it.
struct OptionsLine<'a>(&'a [FetchOption]);

impl Display for OptionsLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("\n:options:")?;
        self.0.iter().try_for_each(|option| {
            f.write_str(match option {
                FetchOption::NoRedirects => " manual",
                FetchOption::Peer => " peer",
            })
        })
    }
}

/// Starts an HTTP request and returns at once, so that several can run at the same time:
///
/// ```ignore
/// let (a, b) = (start_fetch(&first)?, start_fetch(&second)?);
/// let page = a.wait()?; // without std, read it before you wait for b
/// ```
pub fn start_fetch<'a>(r: &Request<'a>) -> core::result::Result<Fetch<'a>, Error> {
    cancel_dropped();
    let id = Open(r.pass_to(host::http_start, &"")? as i32);
    Ok(Fetch { request: *r, id })
}

/// A request that was started. The host cancels it if the handler returns before it has waited. If you
/// drop it, the next [`start_fetch`] or [`start_call`] cancels it.
#[must_use = "a request is cancelled unless you wait for it"]
pub struct Fetch<'a> {
    request: Request<'a>,
    id: Open,
}

/// The id of a request or call that the handler has not waited for.
struct Open(i32);

/// The ids of dropped requests, or 0. They are not cancelled at once, because returning drops them too. The
/// host must then find them open, to warn about them and to repeat them in a durable handler.
static DROPPED: [AtomicI32; 16] = {
    #[allow(clippy::declare_interior_mutable_const)]
    const FREE: AtomicI32 = AtomicI32::new(0);
    [FREE; 16]
};

fn cancel_dropped() {
    for id in DROPPED.iter().map(|place| place.swap(0, Relaxed)) {
        if id != 0 {
            unsafe { host::fd_close(id) };
        }
    }
}

/// Lower ids belong to calls that are over at once. As descriptors, they are the standard streams.
const FIRST_OPEN_ID: i32 = 3;

impl Drop for Open {
    fn drop(&mut self) {
        if self.0 < FIRST_OPEN_ID {
            return;
        }
        if let Some(place) = DROPPED.iter().find(|place| place.load(Relaxed) == 0) {
            place.store(self.0, Relaxed);
        }
    }
}

impl Fetch<'_> {
    /// Waits for the response, with the same result as [`fetch`].
    pub fn wait(self) -> core::result::Result<Response, Error> {
        let id = core::mem::ManuallyDrop::new(self.id).0;
        let content = Content::next();
        let status = self.request.answered(unsafe { host::http_wait(id) })? as u16;
        Ok(Response { status, content })
    }
}

impl Request<'_> {
    fn exchange(&self, options: &dyn Display) -> core::result::Result<Response, Error> {
        let content = Content::next();
        let status = self.pass_to(host::http_send, options)? as u16;
        Ok(Response { status, content })
    }

    fn pass_to(
        &self,
        send: host::SendRequest,
        options: &dyn Display,
    ) -> core::result::Result<usize, Error> {
        let mut head = Head::new();
        let n = match head.request(self, options) {
            Ok(()) => unsafe {
                let head = head.text.as_str();
                send(
                    head.as_ptr(),
                    head.len(),
                    self.body.as_ptr(),
                    self.body.len(),
                )
            },
            Err(n) => n,
        };
        self.answered(n)
    }

    fn answered(&self, n: i32) -> core::result::Result<usize, Error> {
        asked(format_args!("{} {}", self.method, self.url), n)
    }
}

impl Response {
    /// The value of a header. After redirects, `:location` is the URL that they have led to.
    #[cfg(not(feature = "no_std"))]
    pub fn header(&self, name: &str) -> Option<String> {
        let bytes = match self.content.saved().as_ref() {
            Some(saved) => saved.header(name),
            None => latest_header(name),
        };
        Some(String::from_utf8_lossy(&bytes?).into_owned())
    }

    /// Reads the value of a header into `buf`, as much of it as fits.
    pub fn header_into<'a>(&self, name: &str, buf: &'a mut [u8]) -> Option<&'a [u8]> {
        #[cfg(not(feature = "no_std"))]
        if let Some(saved) = self.content.saved().as_ref() {
            return Some(copy_into(buf, &saved.header(name)?));
        }
        #[cfg(feature = "no_std")]
        self.content.assert_latest();
        let n = unsafe {
            host::http_header_read(name.as_ptr(), name.len(), buf.as_mut_ptr(), buf.len())
        };
        if n < 0 {
            return None;
        }
        let n = (n as usize).min(buf.len());
        Some(&buf[..n])
    }

    /// The whole body.
    #[cfg(not(feature = "no_std"))]
    pub fn body(&self) -> Vec<u8> {
        match self.content.saved().as_ref() {
            Some(saved) => saved.body.clone(),
            None => latest_body(),
        }
    }

    /// Reads the body into `buf`, as much of it as fits.
    pub fn body_into<'a>(&self, buf: &'a mut [u8]) -> &'a [u8] {
        #[cfg(not(feature = "no_std"))]
        if let Some(saved) = self.content.saved().as_ref() {
            return copy_into(buf, &saved.body);
        }
        #[cfg(feature = "no_std")]
        self.content.assert_latest();
        let n = unsafe { host::http_body_read(buf.as_mut_ptr(), buf.len(), 0) };
        &buf[..n.max(0) as usize]
    }

    /// Returns `Ok` if the status is below 400. For 429 and 503 with a Retry-After header, it returns a
    /// [`retry_after`] error. For other statuses it returns an unmarked error. So this is usually enough:
    ///
    /// ```ignore
    /// let response = fetch(&request)?;
    /// response.check()?;
    /// ```
    pub fn check(&self) -> core::result::Result<(), Error> {
        if self.status < 400 {
            return Ok(());
        }
        let e = Error::new(format_args!("the server answered {}", self.status));
        // The host converts this header to whole seconds.
        let digits = &mut [0; 24];
        match self.header_into("Retry-After", digits) {
            Some(digits) if self.status == 429 || self.status == 503 => {
                Err(retry_after(e, Duration::from_secs(decimal(digits))))
            }
            _ => Err(e),
        }
    }
}

use self::content::*;

#[cfg(not(feature = "no_std"))]
mod content {
    use super::{host, sized};
    use std::sync::{Arc, Mutex, MutexGuard};

    /// The headers and body of a response. It is empty while the host has them.
    #[derive(Clone, Default)]
    pub struct Content(Arc<Mutex<Option<Saved>>>);

    pub struct Saved {
        lines: Vec<u8>,
        location: Option<Vec<u8>>, // the lines have it only if the request had options
        pub body: Vec<u8>,
    }

    impl Content {
        /// Prepares for the next response. It saves the latest one if that is still in use.
        pub fn next() -> Content {
            let mut latest = latest().lock().unwrap();
            let latest = latest.get_or_insert_with(Content::default);
            if Arc::strong_count(&latest.0) > 1 {
                *std::mem::take(latest).saved() = Some(Saved {
                    lines: latest_header("").unwrap_or_default(),
                    location: latest_header(":location"),
                    body: latest_body(),
                });
            }
            latest.clone()
        }

        pub fn saved(&self) -> MutexGuard<'_, Option<Saved>> {
            self.0.lock().unwrap()
        }
    }

    #[cfg(target_family = "wasm")]
    fn latest() -> &'static Mutex<Option<Content>> {
        static LATEST: Mutex<Option<Content>> = Mutex::new(None);
        &LATEST
    }

    /// Tests run in parallel, and each thread has a host of its own.
    #[cfg(not(target_family = "wasm"))]
    fn latest() -> &'static Mutex<Option<Content>> {
        thread_local!(static LATEST: &'static Mutex<Option<Content>> = Box::leak(Box::default()));
        LATEST.with(|latest| *latest)
    }

    impl Saved {
        /// Returns what `http_header_read` would have returned.
        pub fn header(&self, name: &str) -> Option<Vec<u8>> {
            if name.is_empty() {
                return Some(self.lines.clone());
            }
            if name == ":location" {
                return self.location.clone();
            }
            let start = name.to_ascii_lowercase() + ": ";
            let lines = self.lines.split(|&b| b == b'\n');
            let values: Vec<_> = lines
                .map(|line| line.split_at(start.len().min(line.len())))
                .filter(|(key, _)| key.eq_ignore_ascii_case(start.as_bytes()))
                .map(|(_, value)| value)
                .collect();
            let between = if start == "set-cookie: " { "\n" } else { ", " };
            (!values.is_empty()).then(|| values.join(between.as_bytes()))
        }
    }

    pub fn latest_header(name: &str) -> Option<Vec<u8>> {
        sized(|p, n| unsafe { host::http_header_read(name.as_ptr(), name.len(), p, n) })
    }

    pub fn latest_body() -> Vec<u8> {
        let mut bytes = vec![0; unsafe { host::http_body_size() }.max(0) as usize];
        unsafe { host::http_body_read(bytes.as_mut_ptr(), bytes.len(), 0) };
        bytes
    }

    pub fn copy_into<'a>(buf: &'a mut [u8], bytes: &[u8]) -> &'a [u8] {
        let n = bytes.len().min(buf.len());
        buf[..n].copy_from_slice(&bytes[..n]);
        &buf[..n]
    }
}

#[cfg(feature = "no_std")]
mod content {
    use super::{AtomicI32, Relaxed};

    /// The number of a response.
    pub struct Content(i32);

    static LATEST: AtomicI32 = AtomicI32::new(0);

    impl Content {
        pub fn next() -> Content {
            LATEST.fetch_add(1, Relaxed);
            Content(LATEST.load(Relaxed))
        }

        pub fn assert_latest(&self) {
            if self.0 != LATEST.load(Relaxed) {
                panic!("read a response before the next fetch or wait");
            }
        }
    }
}

/// Converts a Retry-After value to a duration, at most a year. The value is seconds, or a date, which
/// counts from `date`. Returns zero for other text. [`Response::check`] does not need it: the host
/// converts that header.
pub fn parse_retry_after(value: &[u8], date: &[u8]) -> Duration {
    const YEAR: u64 = 365 * 24 * 3600;
    let seconds = if !value.is_empty() && value.iter().all(u8::is_ascii_digit) {
        value.iter().fold(0, |n: u64, d| {
            n.saturating_mul(10).saturating_add(u64::from(d - b'0'))
        })
    } else {
        match (http_date(value), http_date(date)) {
            (Some(until), Some(now)) => until.saturating_sub(now),
            _ => 0,
        }
    };
    Duration::from_secs(seconds.min(YEAR))
}

/// Converts a date like `Sun, 06 Nov 1994 08:49:37 GMT` to Unix seconds.
pub(crate) fn http_date(s: &[u8]) -> Option<u64> {
    if s.len() != 29 || s[16] != b' ' || s[19] != b':' || s[22] != b':' {
        return None;
    }
    let two = |i: usize| -> Option<u64> {
        let (a, b) = (s[i], s[i + 1]);
        (a.is_ascii_digit() && b.is_ascii_digit())
            .then(|| u64::from(a - b'0') * 10 + u64::from(b - b'0'))
    };
    let month = b"JanFebMarAprMayJunJulAugSepOctNovDec"
        .chunks(3)
        .position(|m| *m == s[8..11])? as u64;
    let (day, year) = (two(5)?, two(12)? * 100 + two(14)?);
    // Count the days since 1970. Years begin in March here, so that a leap day is the last day.
    let y = year.checked_sub((month < 2) as u64)?;
    let days = (365 * y + y / 4 - y / 100 + y / 400 + (153 * ((month + 10) % 12) + 2) / 5 + day)
        .checked_sub(719469)?;
    Some(((days * 24 + two(17)?) * 60 + two(20)?) * 60 + two(23)?)
}

// ---- Bodies in pieces

#[cfg(not(feature = "no_std"))]
#[allow(unused_imports)] // as a module of a handler, this file exports nothing
pub use self::stream::{fetch_stream, ResponseBody};

#[cfg(not(feature = "no_std"))]
mod stream {
    use super::{call, Context, Error, FetchOption, Head, OptionsLine, Request, Response, Unread};
    use std::io::{self, Read};
    use std::time::Duration;

    /// How much of a body one call carries. A smaller body goes with its request.
    const PIECE: usize = 512 << 10;

    /// Like [`fetch_with`](super::fetch_with), for bodies of any size. An `upload` takes the place of the request's
    /// body; state its size as the header Content-Length if you know it. The function returns when the response
    /// begins. Read the body from the second result, because the first has only its beginning.
    pub fn fetch_stream(
        r: &Request,
        options: &[FetchOption],
        upload: Option<&mut dyn Read>,
    ) -> Result<(Response, ResponseBody), Error> {
        let options = format!("{} stream", OptionsLine(options));
        let response = match upload {
            Some(from) => exchange_from(r, &options, from)?,
            None => r.exchange(&options)?,
        };
        let body = ResponseBody {
            unread: Unread::new(response.body()),
            rest: response.header(":body").map(Transfer),
        };
        Ok((response, body))
    }

    fn exchange_from(r: &Request, options: &str, from: &mut dyn Read) -> Result<Response, Error> {
        let mut piece = read_piece(from)?;
        if piece.len() < PIECE {
            return Request { body: &piece, ..*r }.exchange(&options);
        }
        let what = format!("{} {}", r.method, r.url);
        let mut head = Head::new();
        head.request(r, &options)
            .map_err(|n| Error::host(&what, n))?;
        let number = call("http_upload", &head.text, &[], Duration::ZERO).context(&what)?;
        let upload = Transfer(String::from_utf8_lossy(&number).into_owned());
        while !piece.is_empty() {
            let enough = call("http_write", &upload.0, &piece, Duration::ZERO).context(&what)?;
            if !enough.is_empty() || piece.len() < PIECE {
                break;
            }
            piece = read_piece(from)?;
        }
        Request { body: &[], ..*r }.exchange(&format_args!("{} upload={}", options, upload.0))
    }

    /// Returns less than a whole piece only at the end.
    fn read_piece(from: &mut dyn Read) -> Result<Vec<u8>, Error> {
        let mut piece = Vec::new();
        let read = from.take(PIECE as u64).read_to_end(&mut piece);
        read.context("read the request's body")?;
        Ok(piece)
    }

    /// The number of a body that the host is transferring.
    struct Transfer(String);

    impl Drop for Transfer {
        fn drop(&mut self) {
            // After an error, the body has ended already, or ends with the run.
            let _ = call("http_close", &self.0, &[], Duration::ZERO);
        }
    }

    /// The body of a response, which may still arrive. Dropping it ends the transfer.
    pub struct ResponseBody {
        unread: Unread,
        rest: Option<Transfer>,
    }

    impl Read for ResponseBody {
        fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
            let rest = &mut self.rest;
            self.unread.read_or(buf, || {
                let piece = match rest {
                    Some(t) => {
                        call("http_read", &t.0, &[], Duration::ZERO).map_err(Error::into_io)?
                    }
                    None => Vec::new(),
                };
                if piece.is_empty() {
                    *rest = None;
                }
                Ok(piece)
            })
        }
    }
}

/// What is left of the latest piece of a stream.
#[cfg(not(feature = "no_std"))]
struct Unread(std::io::Cursor<Vec<u8>>);

#[cfg(not(feature = "no_std"))]
impl Unread {
    fn new(piece: Vec<u8>) -> Unread {
        Unread(std::io::Cursor::new(piece))
    }

    /// Reads from the piece, or from the next one if nothing is left.
    fn read_or(
        &mut self,
        buf: &mut [u8],
        next: impl FnOnce() -> std::io::Result<Vec<u8>>,
    ) -> std::io::Result<usize> {
        if !buf.is_empty() && self.0.position() == self.0.get_ref().len() as u64 {
            *self = Unread::new(next()?);
        }
        std::io::Read::read(&mut self.0, buf)
    }
}

// ---- Connections

/// Connections to the servers in the handler's `tcp.allow`, with TLS by the host. They also work for wasm32-wasip1,
/// where `std::net` does not.
#[cfg(not(feature = "no_std"))]
pub mod tcp {
    use super::{call, Error, Unread};
    use std::io::{self, ErrorKind, Read, Write};
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
    use std::time::Duration;

    /// The most bytes of one write.
    const PIECE: usize = 64 << 10;

    /// A connection. It ends when you drop it, at the latest with the run. The key `tcp.timeout` limits each wait.
    pub struct TcpStream {
        target: String, // HOST:PORT/N
        unread: Unread,
    }

    impl TcpStream {
        /// Connects to `HOST:PORT`.
        pub fn connect(address: &str) -> io::Result<TcpStream> {
            // For wasip2, the connections of `std::net` count from 1.
            static NEXT: AtomicU32 = AtomicU32::new(1 << 29);
            let target = format!("{}/{}", address, NEXT.fetch_add(1, Relaxed));
            let stream = TcpStream {
                target,
                unread: Unread::new(Vec::new()),
            };
            ask("tcp_connect", &stream.target, &[])?;
            Ok(stream)
        }

        /// Encrypts all further bytes. The certificate must have `name`, or the host's name if that is empty.
        pub fn start_tls(&mut self, name: &str) -> io::Result<()> {
            // Bytes from before the handshake must not pass as encrypted ones.
            if self.unread.read_or(&mut [0], || Ok(Vec::new()))? > 0 {
                let why = "start TLS: the server has sent bytes that were not read";
                return Err(io::Error::new(ErrorKind::InvalidData, why));
            }
            ask("tcp_tls", &self.target, name.as_bytes()).map(drop)
        }

        /// Tells the server that nothing more will come. Reading still works.
        pub fn shutdown_write(&mut self) -> io::Result<()> {
            ask("tcp_shutdown", &self.target, &[]).map(drop)
        }
    }

    impl Read for TcpStream {
        fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
            let target = &self.target;
            self.unread.read_or(buf, || ask("tcp_read", target, &[]))
        }
    }

    impl Write for TcpStream {
        fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
            let piece = &buf[..buf.len().min(PIECE)];
            ask("tcp_write", &self.target, piece).map(|_| piece.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(()) // nothing is buffered
        }
    }

    impl Drop for TcpStream {
        fn drop(&mut self) {
            // After an error, the connection has ended already, or ends with the run.
            let _ = call("tcp_close", &self.target, &[], Duration::ZERO);
        }
    }

    fn ask(name: &str, target: &str, body: &[u8]) -> io::Result<Vec<u8>> {
        call(name, target, body, Duration::ZERO).map_err(|e| explained(e, target))
    }

    /// Asks the host why a call has failed, because the call itself returns only a number.
    fn explained(e: Error, target: &str) -> io::Error {
        let why = call("tcp_error", target, &[], Duration::ZERO).unwrap_or_default();
        let why = String::from_utf8_lossy(&why);
        let (code, text) = match why.split_once(' ') {
            Some(parts) => parts,
            None => return e.into_io(),
        };
        let kind = match code {
            "ECONNREFUSED" => ErrorKind::ConnectionRefused,
            "ECONNRESET" => ErrorKind::ConnectionReset,
            "ENOTFOUND" => ErrorKind::NotFound,
            "ECERT" | "EPROTO" => ErrorKind::InvalidData,
            _ => e.io_kind(),
        };
        let text = text.to_string();
        io::Error::new(kind, Error { text, ..e })
    }
}

// ---- Keys and values. A key has up to 256 bytes. Each handler has its own keys, which all hosts share.

/// The value of a key.
#[cfg(not(feature = "no_std"))]
pub fn kv_get(key: impl AsRef<[u8]>) -> core::result::Result<Option<Vec<u8>>, Error> {
    let key = key.as_ref();
    let mut buf = vec![0; 256];
    loop {
        let size = match kv_read(key, &mut buf)? {
            None => return Ok(None),
            Some(size) => size,
        };
        let fits = size <= buf.len();
        buf.resize(size, 0);
        if fits {
            return Ok(Some(buf));
        }
    }
}

/// Reads the value of a key into `buf`. If it does not fit, the error is `TooLarge`.
pub fn kv_get_into(
    key: impl AsRef<[u8]>,
    buf: &mut [u8],
) -> core::result::Result<Option<&[u8]>, Error> {
    match kv_read(key.as_ref(), buf)? {
        None => Ok(None),
        Some(size) if size > buf.len() => Err(Error::host("kv get", TOO_LARGE)),
        Some(size) => Ok(Some(&buf[..size])),
    }
}

fn kv_read(key: &[u8], buf: &mut [u8]) -> core::result::Result<Option<usize>, Error> {
    let n = unsafe { host::kv_get(key.as_ptr(), key.len(), buf.as_mut_ptr(), buf.len()) };
    absent("kv get", n)
}

/// Converts the return value of a host call for which `Absent` is not an error.
fn absent(doing: &str, n: i32) -> core::result::Result<Option<usize>, Error> {
    if Answer::from(n) == Answer::Absent {
        return Ok(None);
    }
    asked(doing, n).map(Some)
}

/// Stores a value for `ttl`, or without a limit if `ttl` is zero.
pub fn kv_put(
    key: impl AsRef<[u8]>,
    value: &[u8],
    ttl: Duration,
) -> core::result::Result<(), Error> {
    let (key, ttl) = (key.as_ref(), millis(ttl) as i64);
    let n = unsafe { host::kv_put(key.as_ptr(), key.len(), value.as_ptr(), value.len(), ttl) };
    asked("kv put", n).map(drop)
}

/// Stores a value if the key does not exist, and returns whether it did. If several runs try this at the
/// same time, on any hosts, only one of them gets true.
pub fn kv_create(
    key: impl AsRef<[u8]>,
    value: &[u8],
    ttl: Duration,
) -> core::result::Result<bool, Error> {
    let (key, ttl) = (key.as_ref(), millis(ttl) as i64);
    let n = unsafe { host::kv_create(key.as_ptr(), key.len(), value.as_ptr(), value.len(), ttl) };
    Ok(asked("kv create", n)? == 0)
}

/// Deletes a key, and returns whether it existed.
pub fn kv_delete(key: impl AsRef<[u8]>) -> core::result::Result<bool, Error> {
    let key = key.as_ref();
    let n = unsafe { host::kv_delete(key.as_ptr(), key.len()) };
    Ok(absent("kv delete", n)?.is_some())
}

// ---- Signals

/// Waits until `guesthand signal` or the API sends the signal with this name, and returns its payload, or
/// `None` after the timeout. The handler must be durable, and needs no worker while it waits.
#[cfg(not(feature = "no_std"))]
pub fn await_signal(name: &str, timeout: Duration) -> core::result::Result<Option<Vec<u8>>, Error> {
    let mut buf = vec![0; 256];
    while let Some(size) = await_signal_into(name, timeout, &mut buf)? {
        let fits = size <= buf.len();
        buf.resize(size, 0);
        if fits {
            return Ok(Some(buf));
        }
    }
    Ok(None)
}

/// Like `await_signal`, but copies as much of the payload as fits into `buf`, and returns its full size.
pub fn await_signal_into(
    name: &str,
    timeout: Duration,
    buf: &mut [u8],
) -> core::result::Result<Option<usize>, Error> {
    let (dst, ms) = (buf.as_mut_ptr(), millis(timeout) as i64);
    let n = unsafe { host::signal_await(name.as_ptr(), name.len(), dst, buf.len(), ms) };
    if Answer::from(n) == Answer::TimedOut {
        return Ok(None);
    }
    asked("await a signal", n).map(Some)
}

// ---- Sending

/// A message that the host sends if the run succeeds.
#[derive(Clone, Copy, Default)]
pub struct Outgoing<'a> {
    pub queue: &'a str,
    pub job: &'a str,
    pub payload: &'a [u8],
    /// The broker drops a second message with the same key.
    pub key: &'a str,
    /// The time before the first run.
    pub delay: Duration,
    /// [`Priority::header`] and [`member_of`] make the headers for a priority and a cohort.
    pub headers: &'a [(&'a str, &'a str)],
}

/// Passes a message to the host. If this run succeeds, the host sends the message before it acknowledges
/// the current one. If the run fails, the message is dropped. Without std, the key and the headers together
/// can have 2048 bytes.
pub fn send(o: &Outgoing) -> core::result::Result<(), Error> {
    send_with(o, &[])
}

fn send_with(o: &Outgoing, lines: &[(&str, &str)]) -> core::result::Result<(), Error> {
    let mut head = Head::new();
    let n = match head.outgoing(o).and_then(|()| head.lines(lines)) {
        Ok(()) => unsafe {
            let head = head.text.as_str();
            host::message_send(
                head.as_ptr(),
                head.len(),
                o.payload.as_ptr(),
                o.payload.len(),
            )
        },
        Err(n) => n,
    };
    asked(format_args!("send to {}", o.queue), n).map(drop)
}

/// Sends messages at once, and returns when their brokers have confirmed them. They stay sent however the run ends, so
/// a retry may send them again; a durable run does not. After an error, any of them may have left.
pub fn send_now(messages: &[Outgoing]) -> core::result::Result<(), Error> {
    let passed = messages
        .iter()
        .try_for_each(|o| send_with(o, &[("Guesthand-Send", "now")]));
    match call_into("message_flush", "", &[], Duration::ZERO, &mut []) {
        Err(e) if e.answer != Some(Answer::Absent) => passed.and(Err(e)),
        _ => passed, // absent: nothing waits, or it leaves after a durable run's transaction
    }
}

/// Says which messages of a queue go first. A broker without priorities refuses `High` and `Low`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    High,
    Normal,
    Low,
}

impl Priority {
    /// The header that gives a message this priority: `headers: &[Priority::High.header()]`. Without it, a message
    /// has the priority of its job.
    pub fn header(self) -> (&'static str, &'static str) {
        let level = match self {
            Priority::High => "high",
            Priority::Normal => "normal",
            Priority::Low => "low",
        };
        ("Guesthand-Priority", level)
    }
}

// ---- Cohorts

/// Describes messages that are counted together.
#[derive(Clone, Copy, Default)]
pub struct Cohort<'a> {
    /// The closing message. It is sent when all members have ended. Without a payload, it has the counts as JSON.
    pub then: Outgoing<'a>,
    /// For people.
    pub name: &'a str,
    /// When the cohort ends in any case. Zero means 7 days.
    pub timeout: Duration,
    /// Dead letters hold back the closing message until they are replayed or dropped.
    pub hold: bool,
}

/// Opens a cohort if this run succeeds, and returns its id for [`member_of`].
#[cfg(not(feature = "no_std"))]
pub fn open_cohort(c: &Cohort) -> core::result::Result<String, Error> {
    open_cohort_into(c, &mut [0; 64]).map(String::from)
}

/// Like `open_cohort`, but writes the id into `buf`.
pub fn open_cohort_into<'a>(
    c: &Cohort,
    buf: &'a mut [u8; 64],
) -> core::result::Result<&'a str, Error> {
    let mut head = Head::new();
    head.cohort(c).map_err(|n| Error::host("cohort_open", n))?;
    let id = call_into(
        "cohort_open",
        head.text.as_str(),
        c.then.payload,
        Duration::ZERO,
        buf,
    )?;
    core::str::from_utf8(id).context("cohort_open")
}

/// The header that makes a message a member of a cohort: `headers: &[member_of(&id)]`.
pub fn member_of(cohort: &str) -> (&'static str, &str) {
    ("Guesthand-Cohort", cohort)
}

/// The counts of a cohort at its end.
#[cfg(not(feature = "no_std"))]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndedCohort {
    pub id: String,
    pub name: String,
    /// `done`, `cancelled` or `expired`.
    pub state: String,
    pub total: u64,
    pub waiting: u64,
    pub succeeded: u64,
    pub dead: u64,
    pub cancelled: u64,
}

#[cfg(not(feature = "no_std"))]
impl Message {
    /// The id of the cohort that the message is a member of.
    pub fn cohort(&self) -> Option<String> {
        self.header("Guesthand-Cohort")
    }

    /// The cohort that the message closes.
    pub fn ended_cohort(&self) -> Option<EndedCohort> {
        let c = json::Value::parse(&self.header("Guesthand-Cohort-End")?)?;
        Some(EndedCohort {
            id: c.text("id"),
            name: c.text("name"),
            state: c.text("state"),
            total: c.number("total"),
            waiting: c.number("waiting"),
            succeeded: c.number("succeeded"),
            dead: c.number("dead"),
            cancelled: c.number("cancelled"),
        })
    }
}

/// A member of a cohort.
#[cfg(not(feature = "no_std"))]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CohortMember {
    pub number: u64,
    /// `waiting`, `succeeded`, `dead` or `cancelled`.
    pub state: String,
    pub id: String,
    pub job: String,
    /// The result of its successful run.
    pub result: Vec<u8>,
    /// Why it is dead.
    pub error: String,
}

/// Returns the members of the cohort that this message closes or belongs to, in the order in which they were added. If
/// `state` is not empty, it returns only the members in that state. A result over 1 MiB is not kept: the error
/// `TooLarge` takes the place of its member. Any other error ends the sequence.
#[cfg(not(feature = "no_std"))]
pub fn cohort_members(
    id: &str,
    state: &str,
) -> impl Iterator<Item = core::result::Result<CohortMember, Error>> {
    let (id, state) = (id.to_string(), state.to_string());
    let mut from = Some(0);
    let pages = std::iter::from_fn(move || {
        let target = format!("{} {} {}", id, from.take()?, state);
        Some(match read_members(target.trim_end()) {
            Ok(page) => {
                from = Some(page.number("next")).filter(|&next| next > 0);
                page.list("items").iter().map(read_member).collect()
            }
            Err(e) => vec![Err(e)],
        })
    });
    pages.flatten()
}

#[cfg(not(feature = "no_std"))]
fn read_members(target: &str) -> core::result::Result<json::Value, Error> {
    let page = call("cohort_members", target, &[], Duration::ZERO)?;
    json::Value::parse(&String::from_utf8_lossy(&page))
        .ok_or_else(|| Error::new("cohort_members: the answer is not JSON"))
}

#[cfg(not(feature = "no_std"))]
fn read_member(item: &json::Value) -> core::result::Result<CohortMember, Error> {
    let number = item.number("number");
    if item.is_true("too_large") {
        return Err(Error::host(
            format_args!("the result of member {}", number),
            TOO_LARGE,
        ));
    }
    Ok(CohortMember {
        number,
        state: item.text("state"),
        id: item.text("id"),
        job: item.text("job"),
        result: item.bytes("result"),
        error: item.text("error"),
    })
}

/// Reads the JSON that the host writes, so that the SDK needs no dependency. A missing field is empty or zero.
#[cfg(not(feature = "no_std"))]
pub(crate) mod json {
    const MAX_DEPTH: usize = 16;

    pub(crate) enum Value {
        Text(String),
        /// A number, `true`, `false` or `null`.
        Word(String),
        List(Vec<Value>),
        Object(Vec<(String, Value)>),
    }

    impl Value {
        pub(crate) fn parse(text: &str) -> Option<Value> {
            Reader(text).value(MAX_DEPTH)
        }

        pub(crate) fn field(&self, name: &str) -> Option<&Value> {
            match self {
                Value::Object(fields) => fields.iter().find(|f| f.0 == name).map(|f| &f.1),
                _ => None,
            }
        }

        pub(crate) fn text(&self, name: &str) -> String {
            match self.field(name) {
                Some(Value::Text(text)) => text.clone(),
                _ => String::new(),
            }
        }

        pub(crate) fn number(&self, name: &str) -> u64 {
            match self.field(name) {
                Some(Value::Word(digits)) => digits.parse().unwrap_or(0),
                _ => 0,
            }
        }

        pub(crate) fn is_true(&self, name: &str) -> bool {
            matches!(self.field(name), Some(Value::Word(word)) if word == "true")
        }

        pub(crate) fn list(&self, name: &str) -> &[Value] {
            match self.field(name) {
                Some(Value::List(items)) => items,
                _ => &[],
            }
        }

        /// The host writes bytes as NAME if they are UTF-8, and otherwise as NAME_base64.
        pub(crate) fn bytes(&self, name: &str) -> Vec<u8> {
            match self.text(&format!("{}_base64", name)).as_str() {
                "" => self.text(name).into_bytes(),
                digits => base64(digits),
            }
        }
    }

    pub(crate) fn base64(text: &str) -> Vec<u8> {
        let digits = text.bytes().filter_map(|c| match c {
            b'A'..=b'Z' => Some(c - b'A'),
            b'a'..=b'z' => Some(c - b'a' + 26),
            b'0'..=b'9' => Some(c - b'0' + 52),
            b'+' => Some(62),
            b'/' => Some(63),
            _ => None, // padding
        });
        let (mut bytes, mut bits, mut count) = (Vec::new(), 0u32, 0);
        for digit in digits {
            bits = bits << 6 | u32::from(digit);
            count += 6;
            if count >= 8 {
                count -= 8;
                bytes.push((bits >> count) as u8);
            }
        }
        bytes
    }

    /// The text that is left to read.
    struct Reader<'a>(&'a str);

    impl Reader<'_> {
        fn value(&mut self, depth: usize) -> Option<Value> {
            let inner = depth.checked_sub(1)?;
            if self.skip('"') {
                return self.text().map(Value::Text);
            }
            if self.skip('[') {
                return self.items(']', |r| r.value(inner)).map(Value::List);
            }
            if self.skip('{') {
                return self.items('}', |r| r.field(inner)).map(Value::Object);
            }
            let in_word = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
            let rest = self.0.trim_start_matches(in_word);
            let word = &self.0[..self.0.len() - rest.len()];
            self.0 = rest;
            (!word.is_empty()).then(|| Value::Word(word.into()))
        }

        fn field(&mut self, depth: usize) -> Option<(String, Value)> {
            self.expect('"')?;
            let name = self.text()?;
            self.expect(':')?;
            Some((name, self.value(depth)?))
        }

        fn items<T>(&mut self, end: char, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
            let mut items = Vec::new();
            while !self.skip(end) {
                if !items.is_empty() {
                    self.expect(',')?;
                }
                items.push(item(self)?);
            }
            Some(items)
        }

        /// Reads a string whose first quote has been skipped.
        fn text(&mut self) -> Option<String> {
            let mut text = String::new();
            loop {
                let (plain, rest) = self.0.split_at(self.0.find(['"', '\\'])?);
                text.push_str(plain);
                self.0 = &rest[1..];
                if rest.starts_with('"') {
                    return Some(text);
                }
                text.push(self.escaped()?);
            }
        }

        /// The host escapes only characters below U+10000, so the text never has a surrogate.
        fn escaped(&mut self) -> Option<char> {
            let (c, length) = match *self.0.as_bytes().first()? {
                b'b' => ('\u{8}', 1),
                b'f' => ('\u{c}', 1),
                b'n' => ('\n', 1),
                b'r' => ('\r', 1),
                b't' => ('\t', 1),
                b'u' => (
                    char::from_u32(u32::from_str_radix(self.0.get(1..5)?, 16).ok()?)?,
                    5,
                ),
                itself => (char::from(itself), 1),
            };
            self.0 = self.0.get(length..)?;
            Some(c)
        }

        fn skip(&mut self, sign: char) -> bool {
            self.0 = self.0.trim_start();
            let rest = self.0.strip_prefix(sign);
            self.0 = rest.unwrap_or(self.0);
            rest.is_some()
        }

        fn expect(&mut self, sign: char) -> Option<()> {
            self.skip(sign).then_some(())
        }
    }
}

// ---- Progress

/// Reports how far the run is, for the API, `guesthand send --wait` and the dashboard. The fraction goes from 0 to 1,
/// and is `None` if it is not known. The host keeps 256 bytes of the text.
pub fn progress(fraction: Option<f64>, text: &str) -> core::result::Result<(), Error> {
    let mut target = Fixed::<8>::new();
    if let Some(fraction) = fraction {
        // A sum of parts may be a little over 1. Whole numbers keep the formatting of floats out of the module.
        let millionths = (fraction * 1e6 + 0.5) as u32;
        if !(-1e-6..2.0).contains(&fraction) || millionths > 1_000_000 {
            return Err(Error::new("progress: the fraction must be from 0 to 1"));
        }
        write!(
            target,
            "{}.{:06}",
            millionths / 1_000_000,
            millionths % 1_000_000
        )
        .context("progress")?;
    }
    match call_into(
        "run_progress",
        target.as_str(),
        text.as_bytes(),
        Duration::ZERO,
        &mut [],
    ) {
        Err(e) if e.answer != Some(Answer::Malformed) => Err(e),
        _ => Ok(()), // older hosts lack the call
    }
}

// ---- Any call

/// Makes a call of any capability that the host has, and returns its answer. abi/ABI.md lists the names, and says what
/// `target`, `body` and `time` mean for each.
#[cfg(not(feature = "no_std"))]
pub fn call(
    name: &str,
    target: &str,
    body: &[u8],
    time: Duration,
) -> core::result::Result<Vec<u8>, Error> {
    PendingCall::begin(name, target, body, time)?.wait()
}

/// Like `call`, but reads the answer into `buf`. If it does not fit, the call has been made, and the error is
/// `TooLarge`.
pub fn call_into<'a>(
    name: &str,
    target: &str,
    body: &[u8],
    time: Duration,
    buf: &'a mut [u8],
) -> core::result::Result<&'a [u8], Error> {
    PendingCall::begin(name, target, body, time)?.wait_into(buf)
}

/// Starts a call and returns at once, so that several can run at the same time.
pub fn start_call<'a>(
    name: &'a str,
    target: &str,
    body: &[u8],
    time: Duration,
) -> core::result::Result<PendingCall<'a>, Error> {
    cancel_dropped();
    PendingCall::begin(name, target, body, time)
}

/// A call that was started. If you drop it, the next [`start_call`] or [`start_fetch`] cancels it.
#[must_use = "a call may be cancelled unless you wait for it"]
pub struct PendingCall<'a> {
    name: &'a str,
    id: Open,
}

impl<'a> PendingCall<'a> {
    fn begin(
        name: &'a str,
        target: &str,
        body: &[u8],
        time: Duration,
    ) -> core::result::Result<Self, Error> {
        let n = unsafe {
            host::call_start(
                name.as_ptr(),
                name.len(),
                target.as_ptr(),
                target.len(),
                body.as_ptr(),
                body.len(),
                millis(time) as i64,
            )
        };
        let id = Open(asked(name, n)? as i32);
        Ok(PendingCall { name, id })
    }

    /// Waits for the answer, with the same result as [`call`].
    #[cfg(not(feature = "no_std"))]
    pub fn wait(self) -> core::result::Result<Vec<u8>, Error> {
        let id = core::mem::ManuallyDrop::new(self.id).0;
        let mut buf = vec![0; 256];
        loop {
            let size = asked(self.name, unsafe {
                host::call_wait(id, buf.as_mut_ptr(), buf.len())
            })?;
            let fits = size <= buf.len();
            buf.resize(size, 0);
            if fits {
                return Ok(buf);
            }
        }
    }

    /// Waits for the answer, with the same result as [`call_into`].
    pub fn wait_into(self, buf: &mut [u8]) -> core::result::Result<&[u8], Error> {
        let id = core::mem::ManuallyDrop::new(self.id).0;
        let size = asked(self.name, unsafe {
            host::call_wait(id, buf.as_mut_ptr(), buf.len())
        })?;
        buf.get(..size)
            .ok_or_else(|| Error::host(self.name, TOO_LARGE))
    }
}

/// The head of a request or message: a first line and `Name: value` lines. The errors are those of host
/// calls.
struct Head {
    text: HeadText,
}

const TOO_LARGE: i32 = -3;
const MALFORMED: i32 = -5;

impl Head {
    fn new() -> Head {
        Head {
            text: HeadText::new(),
        }
    }

    fn first(&mut self, a: &str, b: &str) -> core::result::Result<(), i32> {
        self.add(a)?;
        self.text.write_str(" ").map_err(|_| TOO_LARGE)?;
        self.add(b)
    }

    /// Refuses line breaks, because they could add other headers.
    fn add(&mut self, s: &str) -> core::result::Result<(), i32> {
        if s.contains(['\r', '\n']) {
            return Err(MALFORMED);
        }
        self.text.write_str(s).map_err(|_| TOO_LARGE)
    }

    fn line(&mut self, name: &str, value: &str) -> core::result::Result<(), i32> {
        if name.contains(':') {
            return Err(MALFORMED); // the value would begin at this colon
        }
        self.text.write_str("\n").map_err(|_| TOO_LARGE)?;
        self.add(name)?;
        self.text.write_str(": ").map_err(|_| TOO_LARGE)?;
        self.add(value)
    }

    fn lines(&mut self, headers: &[(&str, &str)]) -> core::result::Result<(), i32> {
        headers
            .iter()
            .try_for_each(|(name, value)| self.line(name, value))
    }

    fn request(&mut self, r: &Request, options: &dyn Display) -> core::result::Result<(), i32> {
        self.first(r.method, r.url)?;
        self.lines(r.headers)?;
        write!(self.text, "{}", options).map_err(|_| TOO_LARGE)
    }

    fn cohort(&mut self, c: &Cohort) -> core::result::Result<(), i32> {
        self.outgoing(&c.then)?;
        self.line("Cohort-Name", c.name)?;
        let timeout = millis(c.timeout);
        write!(
            self.text,
            "\nCohort-Hold: {}\nCohort-Timeout: {}ms",
            c.hold, timeout
        )
        .map_err(|_| TOO_LARGE)
    }

    fn outgoing(&mut self, o: &Outgoing) -> core::result::Result<(), i32> {
        self.first(o.queue, o.job)?;
        if !o.key.is_empty() {
            self.line("Key", o.key)?;
        }
        if o.delay > Duration::ZERO {
            write!(self.text, "\nDelay: {}ms", millis(o.delay)).map_err(|_| TOO_LARGE)?;
        }
        self.lines(o.headers)
    }
}

// ---- Texts

#[cfg(not(feature = "no_std"))]
type Text = String;
#[cfg(not(feature = "no_std"))]
type HeadText = String;
#[cfg(feature = "no_std")]
type Text = Fixed<512>;
#[cfg(feature = "no_std")]
type HeadText = Fixed<2048>;

/// A text of at most N bytes. A longer text is cut, and writing it returns an error.
pub struct Fixed<const N: usize> {
    bytes: [u8; N],
    len: usize,
}

impl<const N: usize> Fixed<N> {
    pub fn new() -> Self {
        Fixed {
            bytes: [0; N],
            len: 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn as_str(&self) -> &str {
        core::str::from_utf8(&self.bytes[..self.len]).unwrap_or_default()
    }
}

impl<const N: usize> Default for Fixed<N> {
    fn default() -> Self {
        Fixed::new()
    }
}

impl<const N: usize> Write for Fixed<N> {
    fn write_str(&mut self, s: &str) -> fmt::Result {
        let mut n = s.len().min(N - self.len);
        while !s.is_char_boundary(n) {
            n -= 1;
        }
        self.bytes[self.len..self.len + n].copy_from_slice(&s.as_bytes()[..n]);
        self.len += n;
        if n == s.len() {
            Ok(())
        } else {
            Err(fmt::Error)
        }
    }
}

/// Reads a value whose size is unknown. The host copies what fits and returns the full size.
#[cfg(not(feature = "no_std"))]
fn sized(read: impl Fn(*mut u8, usize) -> i32) -> Option<Vec<u8>> {
    let mut buf = vec![0; 256];
    loop {
        let n = read(buf.as_mut_ptr(), buf.len());
        if n < 0 {
            return None;
        }
        let fits = n as usize <= buf.len();
        buf.resize(n as usize, 0);
        if fits {
            return Some(buf);
        }
    }
}

/// Stands in for the host in `cargo test`. Outside of a run of `testing`, the log goes to stderr, nothing is set, and no
/// call is granted.
#[cfg(not(target_family = "wasm"))]
pub(crate) mod host {
    use core::slice::{from_raw_parts, from_raw_parts_mut};

    type In = *const u8;
    type Out = *mut u8;
    pub type SendRequest = unsafe fn(In, usize, In, usize) -> i32;
    const ABSENT: i32 = -1;
    const NOT_GRANTED: i32 = -2;

    /// Answers an import of the ABI. It gets the import's name, its texts, its buffer, and its offset or id.
    pub type StandIn<'a> = dyn Fn(&str, &[&[u8]], &mut [u8], usize) -> i32 + 'a;

    #[cfg(not(feature = "no_std"))]
    thread_local! {
        static STAND_IN: std::cell::Cell<Option<*const StandIn<'static>>> = const { std::cell::Cell::new(None) };
    }

    /// Lets `stand_in` answer this thread's calls while `work` runs.
    #[cfg(not(feature = "no_std"))]
    pub fn with_stand_in<'a, T>(stand_in: Option<&StandIn<'a>>, work: impl FnOnce() -> T) -> T {
        struct Restore(Option<*const StandIn<'static>>);
        impl Drop for Restore {
            fn drop(&mut self) {
                STAND_IN.with(|current| current.set(self.0));
            }
        }
        // The pointer does not outlive the reference, because Restore removes it, also after a panic.
        let pointer = stand_in.map(|s| unsafe { core::mem::transmute::<&StandIn<'a>, *const StandIn<'static>>(s) });
        let _restore = Restore(STAND_IN.with(|current| current.replace(pointer)));
        work()
    }

    #[allow(unused_variables)]
    fn ask(import: &str, texts: &[&[u8]], buffer: &mut [u8], number: usize) -> Option<i32> {
        #[cfg(not(feature = "no_std"))]
        if let Some(stand_in) = STAND_IN.with(std::cell::Cell::get) {
            return Some(with_stand_in(None, || unsafe { (*stand_in)(import, texts, buffer, number) }));
        }
        None
    }

    /// Each line has an import's parameters: texts; a buffer; an offset, an id or a time. Then follows its answer without a
    /// stand-in.
    macro_rules! imports {
        ($($name:ident($($text:ident $size:ident),*; $($dst:ident $len:ident)?; $($n:ident: $t:ty)?) = $answer:expr;)*) => {$(
            #[allow(clippy::unnecessary_cast)]
            pub unsafe fn $name($($text: In, $size: usize,)* $($dst: Out, $len: usize,)? $($n: $t)?) -> i32 {
                let buffer = [$(from_raw_parts_mut($dst, $len),)? &mut [][..]].into_iter().next().unwrap_or_default();
                let number = [$($n as usize,)? 0][0];
                ask(stringify!($name), &[$(from_raw_parts($text, $size)),*], buffer, number).unwrap_or($answer)
            }
        )*};
    }

    imports! {
        fd_close(;; id: i32) = 0;
        payload_size(;;) = 0;
        payload_read(; dst len; offset: usize) = 0;
        attribute_read(name n; dst len;) = ABSENT;
        result_write(bytes n;;) = 0;
        error_write(text n;;) = 0;
        state_read(; dst len;) = 0;
        state_write(bytes n;;) = 0;
        http_send(head h, body b;;) = NOT_GRANTED;
        http_start(head h, body b;;) = NOT_GRANTED;
        http_wait(;; id: i32) = ABSENT;
        http_header_read(name n; dst len;) = ABSENT;
        http_body_size(;;) = ABSENT;
        http_body_read(; dst len; offset: usize) = ABSENT;
        kv_get(key k; dst len;) = NOT_GRANTED;
        kv_put(key k, value v;; ms: i64) = NOT_GRANTED;
        kv_create(key k, value v;; ms: i64) = NOT_GRANTED;
        kv_delete(key k;;) = NOT_GRANTED;
        signal_await(name n; dst len; ms: i64) = NOT_GRANTED;
        message_send(head h, body b;;) = NOT_GRANTED;
        call_start(name n, target t, body b;; ms: i64) = NOT_GRANTED;
    }

    pub unsafe fn call_wait(id: i32, dst: Out, len: usize) -> i32 {
        ask("call_wait", &[], from_raw_parts_mut(dst, len), id as usize).unwrap_or(ABSENT)
    }

    pub unsafe fn remaining() -> i64 {
        3_600_000
    }

    pub unsafe fn log_write(level: i32, text: In, len: usize) {
        let text = from_raw_parts(text, len);
        #[cfg(not(feature = "no_std"))]
        eprintln!("{}", String::from_utf8_lossy(text));
        ask("log_write", &[text], &mut [], level as usize);
    }
}

#[cfg(target_family = "wasm")]
mod host {
    pub type SendRequest = unsafe extern "C" fn(*const u8, usize, *const u8, usize) -> i32;

    #[link(wasm_import_module = "wasi_snapshot_preview1")]
    extern "C" {
        pub fn fd_close(fd: i32) -> i32;
    }

    #[link(wasm_import_module = "guesthand_v1")]
    extern "C" {
        pub fn payload_size() -> i32;
        pub fn payload_read(dst: *mut u8, len: usize, offset: usize) -> i32;
        pub fn attribute_read(name: *const u8, name_len: usize, dst: *mut u8, len: usize) -> i32;
        pub fn result_write(ptr: *const u8, len: usize) -> i32;
        pub fn error_write(ptr: *const u8, len: usize) -> i32;
        pub fn log_write(level: i32, ptr: *const u8, len: usize);
        pub fn remaining() -> i64;
        pub fn state_read(dst: *mut u8, len: usize) -> i32;
        pub fn state_write(ptr: *const u8, len: usize) -> i32;
        pub fn http_send(head: *const u8, head_len: usize, body: *const u8, body_len: usize)
            -> i32;
        pub fn http_start(
            head: *const u8,
            head_len: usize,
            body: *const u8,
            body_len: usize,
        ) -> i32;
        pub fn http_wait(id: i32) -> i32;
        pub fn http_header_read(name: *const u8, name_len: usize, dst: *mut u8, len: usize) -> i32;
        pub fn http_body_size() -> i32;
        pub fn http_body_read(dst: *mut u8, len: usize, offset: usize) -> i32;
        pub fn kv_get(key: *const u8, key_len: usize, dst: *mut u8, len: usize) -> i32;
        pub fn kv_put(
            key: *const u8,
            key_len: usize,
            val: *const u8,
            val_len: usize,
            ttl_ms: i64,
        ) -> i32;
        pub fn kv_create(
            key: *const u8,
            key_len: usize,
            val: *const u8,
            val_len: usize,
            ttl_ms: i64,
        ) -> i32;
        pub fn kv_delete(key: *const u8, key_len: usize) -> i32;
        pub fn signal_await(
            name: *const u8,
            name_len: usize,
            dst: *mut u8,
            len: usize,
            timeout_ms: i64,
        ) -> i32;
        pub fn message_send(
            head: *const u8,
            head_len: usize,
            body: *const u8,
            body_len: usize,
        ) -> i32;
        pub fn call_start(
            name: *const u8,
            name_len: usize,
            target: *const u8,
            target_len: usize,
            body: *const u8,
            body_len: usize,
            ms: i64,
        ) -> i32;
        pub fn call_wait(id: i32, dst: *mut u8, len: usize) -> i32;
    }
}
