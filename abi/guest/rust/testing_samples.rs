//! Runs the samples of a folder as `guesthand test` does. Its help describes their file expected.json.

use super::http::Reply;
use super::json::Json;
use super::native::{base64, run_with, Member, NativeRun, Setup, STATES};
use super::sdk::{self, Answer, Cause, Message};
use super::Sent;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

const EXPECTED: &str = "expected.json";
const ONLY: &str = "GUESTHAND_SAMPLE";
const OUTCOMES: [&str; 7] = ["success", "retry", "retry-after", "delay", "permanent", "reject", "pause"];

/// Returns the files of the samples in a folder, ordered by name.
pub fn samples(folder: impl AsRef<Path>) -> io::Result<Vec<PathBuf>> {
    let folder = folder.as_ref();
    let mut files = Vec::new();
    for entry in folder.read_dir().map_err(|e| about(folder, e))? {
        let file = entry?.path();
        if !file.is_dir() && name_of(&file) != EXPECTED && !name_of(&file).starts_with('.') {
            files.push(file);
        }
    }
    files.sort();
    Ok(files)
}

/// Runs one sample, and sets the run's `mismatch`. `setup` has what the sample's entry in expected.json leaves open. It
/// fails if it cannot read the sample or its entry.
pub fn run_sample<E: Cause>(handler: fn(&Message) -> Result<(), E>, file: impl AsRef<Path>, setup: &Setup) -> io::Result<NativeRun> {
    let file = file.as_ref();
    let payload = std::fs::read(file).map_err(|e| about(file, e))?;
    let expected = file.with_file_name(EXPECTED);
    let all = read_expected(&expected)?;
    let mut entry = Entry { setup: Setup { payload: &payload, ..*setup }, ..Entry::default() };
    all.fields(|name, keys| if name == name_of(file) { keys.fields(|key, value| entry.read(key, value)) } else { Ok(()) })
        .map_err(|e| invalid(&expected, e))?;
    entry.headers.extend(setup.headers);
    let members: Option<Vec<_>> = entry.members.as_ref().map(|all| all.iter().map(|(m, result)| Member { result, ..*m }).collect());
    let setup = Setup { headers: &entry.headers, members: members.as_deref().or(setup.members), ..entry.setup };
    let mut run = run_with(handler, &setup, &mut entry.listed);
    run.mismatch = entry.listed.mismatch().or_else(|| entry.mismatch(&run)).or_else(|| entry.sends_mismatch(&run)).unwrap_or_default();
    Ok(run)
}

/// Runs the samples of a folder, and fails the test with the name of each one that ends differently. If the variable
/// GUESTHAND_SAMPLE has the name of a sample, it runs only that one.
#[track_caller]
pub fn check_samples<E: Cause>(handler: fn(&Message) -> Result<(), E>, folder: impl AsRef<Path>, setup: &Setup) {
    let failures = failures(handler, folder.as_ref(), setup).unwrap_or_else(|e| e.to_string());
    assert!(failures.is_empty(), "{failures}");
}

fn failures<E: Cause>(handler: fn(&Message) -> Result<(), E>, folder: &Path, setup: &Setup) -> io::Result<String> {
    let mut files = samples(folder)?;
    let expected = folder.join(EXPECTED);
    let exists = |name: &str, _: &Json| files.contains(&folder.join(name)).then_some(()).ok_or_else(|| "there is no such sample".into());
    read_expected(&expected)?.fields(exists).map_err(|e| invalid(&expected, e))?;
    let only = name_of(Path::new(&std::env::var_os(ONLY).unwrap_or_default()));
    files.retain(|file| only.is_empty() || name_of(file) == only);
    if files.is_empty() {
        return Err(invalid(folder, format!("there is no sample {only}")));
    }
    let mut failures = String::new();
    for file in files {
        let name = name_of(&file);
        eprintln!("sample {name}"); // its log and the stack of its panic follow
        let run = run_sample(handler, &file, setup)?;
        if !run.mismatch.is_empty() {
            let got = format!("{} {}", run.outcome, run.error);
            failures +=
                &format!("FAIL  {name}: {}\n      want {}\n      run it alone: {ONLY}={name} cargo test\n", got.trim_end(), run.mismatch);
        }
    }
    Ok(failures)
}

fn name_of(file: &Path) -> String {
    file.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn about(file: &Path, e: io::Error) -> io::Error {
    io::Error::new(e.kind(), format!("{}: {e}", file.display()))
}

fn invalid(file: &Path, why: String) -> io::Error {
    about(file, io::Error::new(ErrorKind::InvalidData, why))
}

fn read_expected(file: &Path) -> io::Result<Json> {
    let text = match std::fs::read_to_string(file) {
        Err(e) if e.kind() == ErrorKind::NotFound => "{}".into(),
        other => other.map_err(|e| about(file, e))?,
    };
    Json::parse(&text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
        .map_err(|line| invalid(file, format!("line {line} is not JSON")))
}

/// A sample's entry in expected.json.
#[derive(Default)]
struct Entry<'a> {
    setup: Setup<'a>,
    headers: Vec<(&'a str, &'a str)>,
    members: Option<Vec<(Member<'a>, Vec<u8>)>>,
    outcome: &'a str,
    result: Option<&'a Json>,
    error: &'a str,
    listed: Listed,
    sends: Option<Vec<Call>>,
}

impl<'a> Entry<'a> {
    fn read(&mut self, key: &str, value: &'a Json) -> Result<(), String> {
        match key.to_ascii_lowercase().as_str() {
            "outcome" => self.outcome = one_of(value, &OUTCOMES)?,
            "result" => self.result = Some(value),
            "error" => self.error = value.text()?,
            "id" => self.setup.id = value.text()?,
            "queue" => self.setup.queue = value.text()?,
            "job" => self.setup.job = value.text()?,
            "subject" => self.setup.subject = value.text()?,
            "headers" => self.headers = read_headers(value)?,
            "members" => self.members = Some(value.list()?.iter().map(read_member).collect::<Result<_, _>>()?),
            "keep" => {} // it only concerns the warnings of `guesthand test` about secrets
            capability @ ("http" | "kv" | "signal" | "send" | "tcp" | "dns") => {
                let calls = value.list()?.iter().map(|call| Call::read(call, capability == "send"));
                let mut calls: Vec<_> = calls.collect::<Result<_, _>>()?;
                if capability == "send" {
                    let (reads, messages): (Vec<_>, Vec<_>) = calls.into_iter().partition(|call| call.name == "cohort_members");
                    let (refused, sent) = messages.into_iter().partition(|call| call.reply.error.is_some());
                    (calls, self.listed.refused, self.sends) = (reads, refused, Some(sent));
                }
                self.listed.left.insert(capability.into(), calls);
            }
            _ => return Err("the test kit does not know this key; see guesthand test --help".into()),
        }
        Ok(())
    }

    fn mismatch(&self, run: &NativeRun) -> Option<String> {
        if self.outcome.is_empty() && self.error.is_empty() && run.outcome != "success" {
            return Some(format!("outcome success, or another one in {EXPECTED}"));
        }
        if !self.outcome.is_empty() && run.outcome != self.outcome {
            return Some(format!("outcome {}", self.outcome));
        }
        if let Some(want) = self.result.filter(|want| !want.matches(&run.result)) {
            return Some(format!("result `{}`, not `{}`", want.content(), shown(&run.result)));
        }
        (!run.error.contains(self.error)).then(|| format!("an error with {:?}", self.error))
    }

    fn sends_mismatch(&self, run: &NativeRun) -> Option<String> {
        let want = self.sends.as_ref()?;
        let sent: Vec<_> = run.sends.iter().filter(|m| m.at_once || run.outcome == "success").collect();
        let mut taken = vec![None; want.len()];
        if let Some(m) = sent.iter().find(|m| !place(m, want, &mut taken, &mut vec![false; want.len()])) {
            return Some(format!("no message {}/{} {}", m.queue, m.job, shown(&m.payload)));
        }
        let missing = want.iter().zip(taken).find(|(_, message)| message.is_none()).map(|(call, _)| call);
        missing.or(self.listed.refused.first()).map(|call| format!("a message {}", call.raw))
    }
}

/// Finds an entry for a message. An entry that fits several messages gives way, so the order of a sample's list does not matter.
fn place<'a>(message: &'a Sent, want: &[Call], taken: &mut [Option<&'a Sent>], tried: &mut [bool]) -> bool {
    for (i, call) in want.iter().enumerate() {
        if call.describes(message)
            && !std::mem::replace(&mut tried[i], true)
            && taken[i].map_or(true, |other| place(other, want, taken, tried))
        {
            taken[i] = Some(message);
            return true;
        }
    }
    false
}

fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(500)]).into_owned()
}

fn one_of<'a>(value: &'a Json, words: &[&str]) -> Result<&'a str, String> {
    let word = value.text()?;
    (word.is_empty() || words.contains(&word)).then_some(word).ok_or_else(|| format!("{word:?} is not one of {}", words.join(", ")))
}

fn read_headers(object: &Json) -> Result<Vec<(&str, &str)>, String> {
    let mut headers = Vec::new();
    object.fields(|name, value| value.text().map(|value| headers.push((name, value))))?;
    Ok(headers)
}

fn read_base64(value: &Json) -> Result<Vec<u8>, String> {
    let bytes = sdk::json::base64(value.text()?);
    (base64(&bytes) == value.text()?).then_some(bytes).ok_or_else(|| "this is not Base64".into())
}

fn read_member(object: &Json) -> Result<(Member<'_>, Vec<u8>), String> {
    let (mut m, mut result) = (Member::default(), Vec::new());
    object.fields(|key, value| {
        match key {
            "number" => m.number = Some(value.raw.parse().map_err(|_| "this is not a whole number")?),
            "state" => m.state = one_of(value, &STATES)?,
            "id" => m.id = value.text()?,
            "job" => m.job = value.text()?,
            "queue" => m.queue = value.text()?,
            "result" => result = value.content().into(),
            "result_base64" => result = read_base64(value)?,
            "too_large" => m.too_large = value.raw.parse().map_err(|_| "this is neither true nor false")?,
            "error" => m.error = value.text()?,
            "reason" | "summary" => {} // the SDK does not show them
            _ => return Err("a member has no such key".into()),
        }
        Ok(())
    })?;
    Ok((m, result))
}

/// Reads a duration such as `90s` or `1h30m`.
pub fn duration(mut text: &str) -> Option<Duration> {
    const UNITS: [(&str, f64); 7] = [("ns", 1.0), ("us", 1e3), ("µs", 1e3), ("ms", 1e6), ("s", 1e9), ("m", 60e9), ("h", 3600e9)];
    let mut sum = Duration::ZERO;
    while !text.is_empty() && text != "0" {
        let (number, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let (unit, nanos) = UNITS.iter().find(|unit| rest.starts_with(unit.0))?;
        sum += Duration::from_nanos((number.parse::<f64>().ok()? * nanos).round() as u64);
        text = &rest[unit.len()..];
    }
    Some(sum)
}

/// The texts of errors that a sample can give to a call.
const ERRORS: [(&str, Answer); 11] = [
    ("not granted", Answer::NotGranted),
    ("too large", Answer::TooLarge),
    ("not available", Answer::Unavailable),
    ("malformed", Answer::Malformed),
    ("timed out", Answer::TimedOut),
    ("not found", Answer::Absent),
    ("exists already", Answer::Absent),
    ("over the quota", Answer::TooLarge),
    ("message too large for the broker", Answer::TooLarge),
    ("invalid message", Answer::Malformed),
    ("not supported by this broker", Answer::NotGranted),
];

/// A call or a follow-up message that a sample lists. What is empty matches everything.
#[derive(Default)]
struct Call {
    raw: String,
    name: String,
    /// A part of the call's target, or of a message's `QUEUE/JOB`.
    target: String,
    sent: Option<Json>,
    /// A message must have its headers.
    reply: Reply,
    queue: String,
    key: Option<String>,
    delay: Option<Duration>,
}

impl Call {
    fn read(object: &Json, is_send: bool) -> Result<Call, String> {
        let mut call = Call { raw: object.raw.clone(), reply: Reply::new(200, ""), ..Call::default() };
        let mut is_json = false;
        object.fields(|key, value| {
            match key.to_ascii_lowercase().as_str() {
                "name" | "method" => call.name = value.text()?.into(),
                "target" | "url" => call.target = value.text()?.into(),
                "sent" => call.sent = Json::parse(&value.raw).ok(),
                "status" => call.reply.status = value.raw.parse().ok().filter(|n| (200..600).contains(n)).ok_or("it is from 200 to 599")?,
                "headers" => call.reply.headers = read_headers(value)?.iter().map(|h| (h.0.into(), h.1.into())).collect(),
                "body" => (call.reply.body, is_json) = (value.content().into(), value.text().is_err()),
                "body_base64" => call.reply.body = read_base64(value)?,
                "error" => {
                    let text = one_of(value, &ERRORS.map(|e| e.0))?;
                    call.reply.error = ERRORS.iter().find(|e| e.0 == text).map(|e| e.1);
                }
                "job" if is_send => call.name = value.text()?.into(),
                "queue" if is_send => call.queue = value.text()?.into(),
                "key" if is_send => call.key = Some(value.text()?.into()),
                "delay" if is_send => call.delay = Some(duration(value.text()?).ok_or("this is not a duration such as 90s or 2h")?),
                _ => return Err("a call has no such key".into()),
            }
            Ok(())
        })?;
        if is_json && call.reply.read_header("Content-Type").is_none() {
            call.reply = call.reply.header("Content-Type", "application/json");
        }
        Ok(call)
    }

    fn fits(&self, target: &str, body: &[u8]) -> bool {
        target.contains(&self.target) && self.sent.iter().all(|sent| sent.matches(body))
    }

    fn describes(&self, m: &Sent) -> bool {
        ["", "message_send", &m.job].contains(&self.name.as_str())
            && ["", &m.queue].contains(&self.queue.as_str())
            && self.fits(&format!("{}/{}", m.queue, m.job), &m.payload)
            && self.key.iter().all(|key| *key == m.key)
            && self.delay.iter().all(|delay| *delay == m.delay)
            && self.reply.headers.iter().all(|(name, value)| m.has((name, value)))
    }
}

/// The calls that a sample lists, and that the run has not made yet.
#[derive(Default)]
pub struct Listed {
    /// By the name of their capability.
    left: BTreeMap<String, Vec<Call>>,
    /// The follow-up messages that get an error.
    refused: Vec<Call>,
    unexpected: Option<String>,
}

impl Listed {
    /// Uses up the first of the fitting calls with the longest target. It returns `None` if the sample says nothing about the capability.
    pub fn answer(&mut self, capability: &str, name: &str, target: &str, body: &[u8]) -> Option<Reply> {
        let left = self.left.get_mut(capability)?;
        let fits = |call: &Call| (call.name.is_empty() || call.name.eq_ignore_ascii_case(name)) && call.fits(target, body);
        let best = (0..left.len()).rev().filter(|&i| fits(&left[i])).max_by_key(|&i| left[i].target.len());
        if best.is_none() {
            self.unexpected.get_or_insert_with(|| format!("no request {name} {target} {}", shown(body)));
        }
        Some(best.map_or(Reply::failure(Answer::Unavailable), |i| left.remove(i).reply))
    }

    /// Returns the error that the sample lists for a message, once.
    pub fn admit(&mut self, message: &Sent) -> Result<(), Answer> {
        let listed = self.refused.iter().position(|call| call.describes(message));
        listed.and_then(|i| self.refused.remove(i).reply.error).map_or(Ok(()), Err)
    }

    fn mismatch(&self) -> Option<String> {
        let missing = self.left.iter().find_map(|(capability, left)| Some(format!("a request {} under {capability}", left.first()?.raw)));
        self.unexpected.clone().or(missing)
    }
}
