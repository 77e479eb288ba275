//! The SDK for handlers in Rust. It is one file without dependencies, for Rust 1.63 and later in edition 2021.
//! Copy it into your project as the module `guesthand`.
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
//! wasm32-unknown-unknown, the clock of `std` panics. A command is a program for wasm32-wasip1:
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
//! that end in `_into`. This file then also contains the panic handler.
//!
//! # Permissions
//!
//! [`fetch`], [`send`] and the `kv_` functions fail with [`Answer::NotGranted`] unless the host's configuration
//! allows them for this handler.
#![allow(dead_code, unknown_lints, unexpected_cfgs)]
#![allow(clippy::manual_is_multiple_of)] // Rust 1.63 does not have it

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
    finish(handle).map_or(0, |e| {
        let o = e.outcome();
        (o.delay_ms << 8) as i64 | i64::from(o.code)
    })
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
    #[cfg(not(feature = "no_std"))]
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
struct Outcome {
    code: u8,
    delay_ms: u64,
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

    fn outcome(&self) -> Outcome {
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
pub struct Message(());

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

/// Reads an attribute into `buf`, as much of it as fits. The names are `"id"`, `"job"`, `"queue"`,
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
    let content = Content::next();
    let status = r.pass_to(host::http_send)? as u16;
    Ok(Response { status, content })
}

/// Starts an HTTP request and returns at once, so that several can run at the same time:
///
/// ```ignore
/// let (a, b) = (start_fetch(&first)?, start_fetch(&second)?);
/// let page = a.wait()?; // without std, read it before you wait for b
/// ```
pub fn start_fetch<'a>(r: &Request<'a>) -> core::result::Result<Fetch<'a>, Error> {
    for id in DROPPED.iter().map(|place| place.swap(0, Relaxed)) {
        if id != 0 {
            unsafe { host::fd_close(id) };
        }
    }
    let id = Open(r.pass_to(host::http_start)? as i32);
    Ok(Fetch { request: *r, id })
}

/// A request that was started. The host cancels it if the handler returns before it has waited. If you
/// drop it, the next [`start_fetch`] cancels it.
#[must_use = "a request is cancelled unless you wait for it"]
pub struct Fetch<'a> {
    request: Request<'a>,
    id: Open,
}

/// The id of a request that the handler has not waited for.
struct Open(i32);

/// The ids of dropped requests, or 0. They are not cancelled at once, because returning drops them too. The
/// host must then find them open, to warn about them and to repeat them in a durable handler.
static DROPPED: [AtomicI32; 16] = {
    #[allow(clippy::declare_interior_mutable_const)]
    const FREE: AtomicI32 = AtomicI32::new(0);
    [FREE; 16]
};

impl Drop for Open {
    fn drop(&mut self) {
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
    fn pass_to(
        &self,
        send: unsafe extern "C" fn(*const u8, usize, *const u8, usize) -> i32,
    ) -> core::result::Result<usize, Error> {
        let mut head = Head::new();
        let n = match head
            .first(self.method, self.url)
            .and_then(|()| head.lines(self.headers))
        {
            Ok(()) => unsafe {
                let head = head.text.as_str();
                send(head.as_ptr(), head.len(), self.body.as_ptr(), self.body.len())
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
    /// The value of a header.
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
        pub body: Vec<u8>,
    }

    impl Content {
        /// Prepares for the next response. It saves the latest one if that is still in use.
        pub fn next() -> Content {
            static LATEST: Mutex<Option<Content>> = Mutex::new(None);
            let mut latest = LATEST.lock().unwrap();
            let latest = latest.get_or_insert_with(Content::default);
            if Arc::strong_count(&latest.0) > 1 {
                *std::mem::take(latest).saved() = Some(Saved {
                    lines: latest_header("").unwrap_or_default(),
                    body: latest_body(),
                });
            }
            latest.clone()
        }

        pub fn saved(&self) -> MutexGuard<'_, Option<Saved>> {
            self.0.lock().unwrap()
        }
    }

    impl Saved {
        /// Returns what `http_header_read` would have returned.
        pub fn header(&self, name: &str) -> Option<Vec<u8>> {
            if name.is_empty() {
                return Some(self.lines.clone());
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
fn http_date(s: &[u8]) -> Option<u64> {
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
    pub headers: &'a [(&'a str, &'a str)],
}

/// Passes a message to the host. If this run succeeds, the host sends the message before it acknowledges
/// the current one. If the run fails, the message is dropped. Without std, the key and the headers together
/// can have 2048 bytes.
pub fn send(o: &Outgoing) -> core::result::Result<(), Error> {
    let mut head = Head::new();
    let n = match head.outgoing(o) {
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

mod host {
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
        pub fn http_start(head: *const u8, head_len: usize, body: *const u8, body_len: usize)
            -> i32;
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
    }
}
