//! Runs a handler in a test.
//!
//! [`run_native`], [`run_sample`] and [`check_samples`] call the handler's function, so a debugger can stop in it:
//!
//! ```ignore
//! let server = |_: &Request| Reply::new(200, "7");
//! let run = testing::run_native(on_message, &Setup { payload: b"tea", server: Some(&server), ..Setup::default() });
//! assert_eq!((run.outcome.as_str(), run.text.as_str()), ("success", "14"), "{}", run.error);
//! ```
//!
//! Only the SDK's calls reach the mocks. Crates that open sockets, such as `reqwest`, `ureq` and `postgres`, reach the
//! real servers. The handler has your machine's files and environment, all grants, and no limits.
//!
//! [`run`] runs the built module with `guesthand invoke`. The command must be in `PATH`.
//!
//! ```no_run
//! let run = guesthand::testing::run("hello.wasm", b"Ada", &[]).unwrap();
//! assert_eq!((run.outcome.as_str(), run.text.as_str()), ("success", "Hello, Ada!"));
//! ```
#![allow(unknown_lints, clippy::unnecessary_map_or, clippy::io_other_error)] // Rust 1.63 does not have what they propose

#[path = "testing_http.rs"]
mod http;
#[path = "testing_json.rs"]
mod json;
#[path = "testing_native.rs"]
mod native;
#[path = "testing_samples.rs"]
mod samples;

/// The SDK is this module's parent in a project, and the parent's contents in the crate.
mod sdk {
    pub(super) use super::super::*;
}

#[allow(unused_imports)] // as a module of a handler, this file exports nothing
pub use self::{
    http::Reply,
    native::{run_native, Member, NativeRun, Setup},
    samples::{check_samples, run_sample, samples},
};

use self::sdk::json::Value;
use std::io::{Error, ErrorKind, Result, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

/// How a run ended.
#[derive(Debug)]
pub struct Run {
    /// `success`, `retry`, `retry-after`, `delay`, `permanent`, `reject` or `pause`.
    pub outcome: String,
    pub error: String,
    /// The result, if it is UTF-8.
    pub text: String,
    pub log: String,
    /// All that `guesthand invoke --json` has printed.
    pub json: String,
}

/// Runs one message. `flags` are those of `guesthand invoke`, such as `--attempt=2`. It fails only if the module
/// cannot run at all.
pub fn run(module: &str, payload: &[u8], flags: &[&str]) -> Result<Run> {
    let mut child = Command::new("guesthand")
        .args(["invoke", "--json", "--payload=@-", module])
        .args(flags)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|e| Error::new(e.kind(), format!("start guesthand: {e}")))?;
    let written = child.stdin.take().map_or(Ok(()), |mut input| input.write_all(payload));
    let output = child.wait_with_output()?;
    let json = String::from_utf8_lossy(&output.stdout).into_owned();
    let log = String::from_utf8_lossy(&output.stderr).into_owned();
    let fields = match Value::parse(&json).filter(|v| v.field("outcome").is_some()) {
        Some(fields) => fields,
        None => return Err(Error::new(ErrorKind::Other, log)),
    };
    written?;
    let (outcome, error, text) = (fields.text("outcome"), fields.text("error"), fields.text("result"));
    Ok(Run { outcome, error, text, log, json })
}

/// A message that a run has passed to the host. Nothing leaves in a test.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Sent {
    pub queue: String,
    pub job: String,
    pub payload: Vec<u8>,
    pub key: String,
    pub delay: Duration,
    /// It comes from `send_now`, and would leave whatever the outcome is.
    pub at_once: bool,
    /// The names and values, also those for its priority and its cohort.
    pub headers: Vec<(String, String)>,
}

impl Sent {
    /// Reports whether the message has a header, such as `Priority::High.header()` or `member_of(id)`.
    pub fn has(&self, (name, value): (&str, &str)) -> bool {
        self.headers.iter().any(|(n, v)| n.eq_ignore_ascii_case(name) && v == value)
    }
}

impl Run {
    /// The delay of `retry-after`, `delay` and `pause`.
    pub fn delay(&self) -> Duration {
        Duration::from_millis(Value::parse(&self.json).map_or(0, |v| v.number("delay_ms")))
    }

    /// The messages of `send`, `send_now` and `open_cohort`, in their order.
    pub fn sends(&self) -> Vec<Sent> {
        Value::parse(&self.json).map_or(Vec::new(), |v| v.list("sends").iter().map(sent).collect())
    }
}

fn sent(v: &Value) -> Sent {
    let mut headers = Vec::new();
    if let Some(all @ Value::Object(fields)) = v.field("headers") {
        for (name, _) in fields {
            for value in all.list(name) {
                if let Value::Text(value) = value {
                    headers.push((name.clone(), value.clone()));
                }
            }
        }
    }
    Sent {
        queue: v.text("queue"),
        job: v.text("job"),
        payload: v.bytes("payload"),
        key: v.text("key"),
        delay: Duration::from_millis(v.number("delay_ms")),
        at_once: v.is_true("at_once"),
        headers,
    }
}
