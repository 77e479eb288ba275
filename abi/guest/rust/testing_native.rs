//! Runs a handler's function with a stand-in for the host.

use super::http::{follow, origin, parse_head, warn_of_socket_clients, Reply};
use super::json::{quote, Json, Kind};
use super::samples::Listed;
use super::sdk::{host::with_stand_in, Answer, Cause, Message, Request};
use super::Sent;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The answer to a call.
pub type Answered = Result<Vec<u8>, Answer>;
/// Answers a call. It gets the call's name, target and body.
pub type Calls<'a> = dyn Fn(&str, &str, &[u8]) -> Answered + 'a;

/// A message, and what its handler finds. A panic in `server` or `calls` fails the test.
#[derive(Clone, Copy, Default)]
pub struct Setup<'a> {
    pub payload: &'a [u8],
    pub id: &'a str,
    pub job: &'a str,
    pub queue: &'a str,
    /// The job, if it is empty.
    pub subject: &'a str,
    pub headers: &'a [(&'a str, &'a str)],
    /// How many earlier runs have failed. The attempt is one more.
    pub failures: u32,
    pub max_attempts: u32,
    /// What an earlier run has left.
    pub state: &'a [u8],
    pub config: &'a [(&'a str, &'a str)],
    pub secrets: &'a [(&'a str, &'a str)],
    /// Answers the SDK's requests, whatever their address is. Without it, they are not granted.
    pub server: Option<&'a dyn Fn(&Request) -> Reply>,
    /// The stored values. They never expire.
    pub values: &'a [(&'a str, &'a [u8])],
    /// The payloads of signals. A wait for any other signal times out at once.
    pub signals: &'a [(&'a str, &'a [u8])],
    /// The members of the cohort that the message closes. Unless a header names a cohort, the message gets the header
    /// Guesthand-Cohort-End with their counts, and an empty payload becomes those counts too.
    pub members: Option<&'a [Member<'a>]>,
    /// Answers all other calls, such as those of `tcp`. Without it, they are not granted.
    pub calls: Option<&'a Calls<'a>>,
}

/// A member of a cohort.
#[derive(Clone, Copy, Debug, Default)]
pub struct Member<'a> {
    /// The member's index, if it is `None`.
    pub number: Option<u64>,
    /// `waiting`, `succeeded`, `dead` or `cancelled`. Empty means `succeeded`.
    pub state: &'a str,
    pub id: &'a str,
    pub queue: &'a str,
    pub job: &'a str,
    pub result: &'a [u8],
    /// The result was too large to keep.
    pub too_large: bool,
    pub error: &'a str,
}

pub const STATES: [&str; 4] = ["waiting", "succeeded", "dead", "cancelled"];

/// How the run of a handler's function ended.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct NativeRun {
    /// `success`, `retry`, `retry-after`, `delay`, `permanent`, `reject` or `pause`. A panic is a retry.
    pub outcome: String,
    /// The delay of `retry-after`, `delay` and `pause`.
    pub delay: Duration,
    pub error: String,
    pub result: Vec<u8>,
    /// The result, if it is UTF-8.
    pub text: String,
    /// Lines such as `INFO greeting Ada`.
    pub log: Vec<String>,
    /// What the message's next run gets.
    pub state: Vec<u8>,
    /// The stored values after the run.
    pub values: BTreeMap<String, Vec<u8>>,
    /// The messages of `send`, `send_now` and `open_cohort`. A host sends them after a success, or else only if they are `at_once`.
    pub sends: Vec<Sent>,
    /// What a sample expected instead. It is empty if the run was as expected.
    pub mismatch: String,
}

/// Passes a message to a handler's function, the one that you give to `run` or `run_command`.
pub fn run_native<E: Cause>(handler: fn(&Message) -> Result<(), E>, setup: &Setup) -> NativeRun {
    run_with(handler, setup, &mut Listed::default())
}

/// Like `run_native`, but the calls that a sample lists come before the setup's mocks.
pub fn run_with<E: Cause>(handler: fn(&Message) -> Result<(), E>, setup: &Setup, listed: &mut Listed) -> NativeRun {
    note_panics();
    warn_of_socket_clients();
    let host = RefCell::new(Host::new(setup, listed));
    let is_answering = Cell::new(false);
    let answer = |import: &str, texts: &[&[u8]], buffer: &mut [u8], number| {
        let was_answering = is_answering.replace(true);
        let answer = host.borrow_mut().import(import, texts, buffer, number);
        is_answering.set(was_answering);
        answer.map_or_else(code, |n| n as i32)
    };
    let handle = AssertUnwindSafe(|| handler(&Message(())).map_err(Cause::into_error));
    let ended = with_stand_in(Some(&answer), || panic::catch_unwind(handle));
    let Host { mut run, advice, .. } = host.into_inner();
    match ended {
        Ok(Ok(())) => run.outcome = "success".into(),
        Ok(Err(e)) => {
            run.outcome = e.outcome().to_string();
            run.delay = Duration::from_millis(e.outcome().delay_ms);
            run.error = e.to_string();
        }
        Err(of_mock) if is_answering.get() => panic::resume_unwind(of_mock),
        Err(what) => {
            let text = what.downcast_ref::<&str>().copied().or_else(|| what.downcast_ref::<String>().map(String::as_str));
            run.outcome = "retry".into();
            run.error = format!("panicked at '{}', {}", text.unwrap_or("something that is not a text"), PLACE.with(RefCell::take));
            run.state = setup.state.into();
        }
    }
    if run.delay > Duration::from_secs(365 * 86_400) {
        run.error = format!("{} of {} ms is over the limit of 365 days: {}", run.outcome, run.delay.as_millis(), run.error);
        (run.outcome, run.delay) = ("retry".into(), Duration::ZERO);
    }
    if !run.error.is_empty() && !advice.is_empty() {
        run.error += &format!(" ({advice})");
    }
    run.text = String::from_utf8(run.result.clone()).unwrap_or_default();
    run
}

thread_local! {
    /// The file and line of this thread's latest panic.
    static PLACE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// The earlier hook still runs, and so prints the stack.
fn note_panics() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let earlier = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            // It fails only in a thread that is ending, and so runs no handler.
            let _ = PLACE.try_with(|place| place.replace(info.location().map(ToString::to_string).unwrap_or_default()));
            earlier(info)
        }));
    });
}

fn code(error: Answer) -> i32 {
    match error {
        Answer::Other(n) => n,
        known => (-6..0).find(|&n| Answer::from(n) == known).unwrap_or_default(),
    }
}

/// Copies what fits, and returns the full size.
fn fill(buffer: &mut [u8], bytes: &[u8]) -> usize {
    let n = bytes.len().min(buffer.len());
    buffer[..n].copy_from_slice(&bytes[..n]);
    bytes.len()
}

fn find<T: Copy>(pairs: &[(&str, T)], name: &str) -> Option<T> {
    pairs.iter().find(|pair| pair.0 == name).map(|pair| pair.1)
}

/// Reports whether only the host may give a message this header.
fn is_the_hosts(header: &str) -> bool {
    let header = header.to_ascii_lowercase();
    matches!(header.strip_prefix("guesthand-"), Some(rest) if !["priority", "cohort", "max-attempts", "max-delays"].contains(&rest))
}

const COHORT: &str = "Guesthand-Cohort";
const COHORT_END: &str = "Guesthand-Cohort-End";

struct Host<'a> {
    setup: &'a Setup<'a>,
    listed: &'a mut Listed,
    run: NativeRun,
    payload: Vec<u8>,
    headers: Vec<(&'a str, String)>,
    /// The answers to requests and calls that were started, by their ids.
    started: BTreeMap<usize, Reply>,
    response: Option<Reply>,
    uploads: BTreeMap<String, Vec<u8>>,
    /// An answer that did not fit, with its import and target. The SDK asks for it again.
    cut: Option<(String, Vec<u8>)>,
    /// What the setup lacked for the latest call that was refused.
    advice: String,
}

impl<'a> Host<'a> {
    fn new(setup: &'a Setup<'a>, listed: &'a mut Listed) -> Self {
        let values = setup.values.iter().map(|(key, value)| (key.to_string(), value.to_vec())).collect();
        let mut host = Host {
            setup,
            listed,
            run: NativeRun { values, state: setup.state.into(), ..NativeRun::default() },
            payload: setup.payload.into(),
            headers: setup.headers.iter().map(|(name, value)| (*name, value.to_string())).collect(),
            started: BTreeMap::new(),
            response: None,
            uploads: BTreeMap::new(),
            cut: None,
            advice: String::new(),
        };
        if let (Some(members), None, None) = (setup.members, host.header(COHORT), host.header(COHORT_END)) {
            let counts = STATES.map(|state| format!("\"{state}\":{}", members.iter().filter(|m| m.state() == state).count()));
            let end = format!(r#"{{"id":"{:024}","name":"","state":"done","total":{},{}}}"#, 1, members.len(), counts.join(","));
            if host.payload.is_empty() {
                host.payload = end.clone().into();
            }
            host.headers.push((COHORT_END, end));
        }
        host
    }

    /// Answers an import of abi/ABI.md.
    fn import(&mut self, name: &str, texts: &[&[u8]], buffer: &mut [u8], number: usize) -> Result<usize, Answer> {
        let bytes = |i: usize| texts.get(i).copied().unwrap_or_default();
        let first = String::from_utf8_lossy(bytes(0)).into_owned();
        let piece = |buffer: &mut [u8], all: &[u8]| fill(buffer, all.get(number..).unwrap_or_default()).min(buffer.len());
        let response = self.response.as_ref().ok_or(Answer::Absent);
        match name {
            "payload_size" => return Ok(self.payload.len()),
            "payload_read" => return Ok(piece(buffer, &self.payload)),
            "attribute_read" => return Ok(fill(buffer, self.attribute(&first).ok_or(Answer::Absent)?.as_bytes())),
            "state_read" => return Ok(fill(buffer, &self.run.state)),
            "state_write" if bytes(0).len() > 4 << 10 => return Err(Answer::TooLarge),
            "state_write" => self.run.state = bytes(0).into(),
            "result_write" => self.run.result.extend(bytes(0)),
            "log_write" => {
                let level = ["DEBUG", "INFO", "WARN", "ERROR"][number.wrapping_add(4) / 4];
                self.run.log.push(format!("{level} {first}"));
            }
            "http_header_read" => return Ok(fill(buffer, response?.read_header(&first).ok_or(Answer::Absent)?.as_bytes())),
            "http_body_size" => return Ok(response?.body.len()),
            "http_body_read" => return Ok(piece(buffer, &response?.body)),
            "http_start" | "http_send" => {
                let reply = self.request(&first, bytes(1))?;
                let id = self.start(reply);
                return if name == "http_send" { self.import("http_wait", &[], buffer, id) } else { Ok(id) };
            }
            "http_wait" => {
                let reply = self.response.insert(self.started.remove(&number).ok_or(Answer::Absent)?);
                return reply.error.map_or(Ok(reply.status.into()), Err);
            }
            "call_start" => {
                let answer = self.call(&first, &String::from_utf8_lossy(bytes(1)), bytes(2));
                return Ok(self.start(answer.map_or_else(Reply::failure, |body| Reply::new(0, body))));
            }
            "call_wait" => {
                let answer = self.started.get(&number).ok_or(Answer::Absent)?;
                return answer.error.map_or(Ok(fill(buffer, &answer.body)), Err);
            }
            "kv_get" | "signal_await" => {
                let question = format!("{name} {first}");
                let answer = match self.cut.take() {
                    Some((asked, answer)) if asked == question => answer,
                    _ => self.call(name, &first, &[])?,
                };
                let size = fill(buffer, &answer);
                self.cut = (size > buffer.len()).then_some((question, answer));
                return Ok(size);
            }
            "kv_create" => match self.call(name, &first, bytes(1)) {
                Err(Answer::Absent) => return Ok(1),
                other => drop(other?),
            },
            "kv_put" | "kv_delete" | "message_send" => drop(self.call(name, &first, bytes(1))?),
            _ => {} // fd_close finds every call answered, and the error's text comes from the handler's return value
        }
        Ok(0)
    }

    /// Ids are unique among all threads, because the SDK has one list of the dropped ones.
    fn start(&mut self, answer: Reply) -> usize {
        static NEXT: AtomicUsize = AtomicUsize::new(3);
        let id = NEXT.fetch_add(1, Relaxed);
        self.started.insert(id, answer);
        id
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|h| h.0.eq_ignore_ascii_case(name)).map(|h| h.1.as_str())
    }

    fn attribute(&self, name: &str) -> Option<String> {
        let s = self.setup;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Some(match name.split_once('.').unwrap_or(("", name)) {
            ("header", name) | ("", name @ "traceparent") => self.header(name)?.into(),
            ("config", name) => find(s.config, name)?.into(),
            ("secret", name) => find(s.secrets, name)?.into(),
            ("env", name) => find(s.config, name).or_else(|| find(s.secrets, name))?.into(),
            ("", "id") => s.id.into(),
            ("", "queue") => s.queue.into(),
            ("", "subject") if !s.subject.is_empty() => s.subject.into(),
            ("", "job" | "subject") => s.job.into(),
            ("", "headers") => self.headers.iter().map(|h| h.0).collect::<Vec<_>>().join("\n"),
            ("", "attempt") => (s.failures + 1).to_string(),
            ("", "failures") => s.failures.to_string(),
            ("", "max_attempts") => s.max_attempts.to_string(),
            ("", "deadline") => (now + super::sdk::remaining()).as_millis().to_string(),
            ("", "delays" | "stalls" | "interruptions" | "enqueued_at" | "durable" | "transaction") => "0".into(),
            _ => return None,
        })
    }

    fn refuse(&mut self, error: Answer, advice: String) -> Answer {
        eprintln!("guesthand: {advice}"); // the handler may swallow the error
        self.advice = advice;
        error
    }

    fn request(&mut self, head: &str, body: &[u8]) -> Result<Reply, Answer> {
        let (method, url, mut headers) = parse_head(head);
        let options = find(&headers, ":options").unwrap_or_default();
        headers.retain(|h| h.0 != ":options");
        let server = origin(url).ok_or(Answer::Malformed)?;
        let upload = options.split_once("upload=").and_then(|(_, number)| self.uploads.remove(number));
        let request = Request { method, url, headers: &headers, body: upload.as_deref().unwrap_or(body) };
        let reply = match (self.listed.answer("http", method, url, request.body), self.setup.server) {
            (Some(listed), _) => listed,
            (None, Some(mock)) if options.contains("manual") => mock(&request),
            (None, Some(mock)) => follow(mock, &request),
            (None, None) => {
                let advice = format!("no mock answers the request to {server}; set server in the Setup, or list http in expected.json");
                return Err(self.refuse(Answer::NotGranted, advice));
            }
        };
        Ok(reply.with_whole_seconds())
    }

    fn call(&mut self, name: &str, target: &str, body: &[u8]) -> Answered {
        let capability = match name {
            "cohort_members" if self.setup.members.is_none() => "send",
            "kv_put_after" | "kv_expire_after" | "tcp_error" | "tcp_allowed" | "tcp_unseen" => "",
            _ => name.split('_').next().filter(|&prefix| prefix != "http").unwrap_or_default(),
        };
        if let Some(listed) = self.listed.answer(capability, name, target, body) {
            return listed.error.map_or(Ok(listed.body), Err);
        }
        let values = &mut self.run.values;
        match name {
            "kv_get" | "kv_put" | "kv_create" | "kv_delete" if !(1..=256).contains(&target.len()) => return Err(Answer::Malformed),
            "kv_get" => return values.get(target).cloned().ok_or(Answer::Absent),
            "kv_create" if values.contains_key(target) => return Err(Answer::Absent),
            "kv_put" | "kv_create" => drop(values.insert(target.into(), body.into())),
            "kv_delete" => drop(values.remove(target).ok_or(Answer::Absent)?),
            "signal_await" => return find(self.setup.signals, target).map(Vec::from).ok_or(Answer::TimedOut),
            "message_send" => self.send(target, body)?,
            "cohort_open" => {
                self.send(target, body)?;
                return Ok(format!("{:024x}", 0x100 + self.run.sends.len()).into());
            }
            "cohort_members" if self.setup.members.is_some() || self.setup.calls.is_none() => return self.members(target),
            "http_upload" => return Ok(self.start(Reply::default()).to_string().into()),
            "http_write" => self.uploads.entry(target.into()).or_default().extend(body),
            "http_close" | "message_flush" | "run_progress" => {}
            _ => match self.setup.calls {
                Some(calls) => return calls(name, target, body),
                None if name == "tcp_error" || name == "tcp_close" => {}
                None => return Err(self.refuse(Answer::NotGranted, format!("no mock answers {name}; set calls in the Setup"))),
            },
        }
        Ok(Vec::new())
    }

    fn send(&mut self, head: &str, payload: &[u8]) -> Result<(), Answer> {
        let (queue, job, lines) = parse_head(head);
        if queue.is_empty() {
            return Err(Answer::Malformed);
        }
        let mut sent = Sent { queue: queue.into(), job: job.into(), payload: payload.into(), ..Sent::default() };
        for (name, value) in lines {
            match name {
                "Key" => sent.key = value.into(),
                "Delay" => sent.delay = super::samples::duration(value).ok_or(Answer::Malformed)?,
                "Guesthand-Send" => sent.at_once = true,
                "Cohort-Name" | "Cohort-Hold" | "Cohort-Timeout" => {}
                _ if is_the_hosts(name) => return Err(Answer::Malformed),
                _ => sent.headers.push((name.into(), value.into())),
            }
        }
        self.listed.admit(&sent)?;
        self.run.sends.push(sent);
        Ok(())
    }

    /// The target is `ID FROM` or `ID FROM STATE`.
    fn members(&mut self, target: &str) -> Answered {
        let members = match self.setup.members {
            Some(members) => members,
            None => return Err(self.refuse(Answer::Unavailable, "give the cohort's members in the Setup, or in expected.json".into())),
        };
        let mut words = target.split(' ');
        let id = words.next().unwrap_or_default();
        let from: u64 = words.next().and_then(|number| number.parse().ok()).ok_or(Answer::Malformed)?;
        let state = words.next();
        if state.map_or(false, |state| !STATES.contains(&state)) {
            return Err(Answer::Malformed);
        }
        let closes = match self.header(COHORT_END).map(Json::parse) {
            Some(Ok(Json { kind: Kind::Object(fields), .. })) => fields.iter().any(|f| f.0 == "id" && f.1.content() == id),
            _ => false,
        };
        if !closes && self.header(COHORT) != Some(id) {
            return Err(self.refuse(Answer::NotGranted, "a message can only read the cohort that it closes or belongs to".into()));
        }
        let numbered = members.iter().zip(0..).map(|(m, index)| (m, m.number.unwrap_or(index)));
        let asked = numbered.filter(|(m, number)| *number >= from && state.unwrap_or(m.state()) == m.state());
        let items: Vec<_> = asked.map(|(m, number)| m.json(number)).collect();
        Ok(format!(r#"{{"items":[{}]}}"#, items.join(",")).into())
    }
}

impl Member<'_> {
    fn state(&self) -> &str {
        let state = if self.state.is_empty() { "succeeded" } else { self.state };
        assert!(STATES.contains(&state), "the state {state:?} of a member is not one of {STATES:?}");
        state
    }

    fn json(&self, number: u64) -> String {
        let result = match std::str::from_utf8(self.result) {
            Ok(text) => format!(r#""result":{}"#, quote(text)),
            Err(_) => format!(r#""result_base64":"{}""#, base64(self.result)),
        };
        let [state, id, queue, job, error] = [self.state(), self.id, self.queue, self.job, self.error].map(quote);
        format!(
            r#"{{"number":{number},"state":{state},"id":{id},"queue":{queue},"job":{job},{result},"too_large":{},"error":{error}}}"#,
            self.too_large
        )
    }
}

pub fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let group = |three: &[u8]| {
        let bits = (0..3).fold(0, |bits, i| bits << 8 | usize::from(*three.get(i).unwrap_or(&0)));
        [0, 1, 2, 3].map(|i| if i > three.len() { '=' } else { char::from(DIGITS[bits >> (18 - 6 * i) & 63]) })
    };
    bytes.chunks(3).flat_map(group).collect()
}
