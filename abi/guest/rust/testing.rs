//! Runs a built handler in a test, with `guesthand invoke`. The command must be in `PATH`.
//!
//! ```no_run
//! let run = guesthand::testing::run("hello.wasm", b"Ada", &[]).unwrap();
//! assert_eq!((run.outcome.as_str(), run.text.as_str()), ("success", "Hello, Ada!"));
//! ```

use std::io::{Error, ErrorKind, Result, Write};
use std::process::{Command, Stdio};

/// How a run ended.
#[derive(Debug)]
pub struct Run {
    /// `success`, `retry`, `retry-after`, `delay`, `permanent`, `reject` or `pause`.
    pub outcome: String,
    pub error: String,
    /// The result, if it is UTF-8.
    pub text: String,
    pub log: String,
    /// All that `guesthand invoke --json` has printed, such as the delay and the sent messages.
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
    match (field(&json, "outcome"), field(&json, "error"), field(&json, "result")) {
        (Some(outcome), Some(error), Some(text)) => written.map(|()| Run { outcome, error, text, log, json }),
        _ => Err(Error::new(ErrorKind::Other, log)),
    }
}

/// Returns the first string field of this name. It only reads the command's output, so that the crate needs no
/// dependency.
fn field(json: &str, name: &str) -> Option<String> {
    let mut rest = json.split_once(&format!("\"{name}\":\""))?.1.chars();
    let mut text = String::new();
    loop {
        text.push(match rest.next()? {
            '"' => return Some(text),
            '\\' => unescape(&mut rest)?,
            plain => plain,
        });
    }
}

fn unescape(rest: &mut std::str::Chars) -> Option<char> {
    Some(match rest.next()? {
        'b' => '\u{8}',
        'f' => '\u{c}',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'u' => char::from_u32(u32::from_str_radix(&rest.take(4).collect::<String>(), 16).ok()?)?,
        itself => itself,
    })
}
