//! Does for a mock server what the host does between a handler and a real one.

use super::sdk::{http_date, Answer, Request};
use std::time::{SystemTime, UNIX_EPOCH};

/// The response of a mock server.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Reply {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
    /// The request fails with this error, and gets no response.
    pub error: Option<Answer>,
}

impl Reply {
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Reply {
        Reply { status, body: body.into(), ..Reply::default() }
    }

    /// A request that gets no response, for example with `Answer::TimedOut`.
    pub fn failure(error: Answer) -> Reply {
        Reply { error: Some(error), ..Reply::default() }
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: &str) -> Reply {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Returns what the import `http_header_read` does.
    pub(super) fn read_header(&self, name: &str) -> Option<String> {
        if name.is_empty() {
            return Some(self.headers.iter().map(|(name, value)| format!("{name}: {value}\n")).collect());
        }
        let values: Vec<_> = self.headers.iter().filter(|h| h.0.eq_ignore_ascii_case(name)).map(|h| h.1.as_str()).collect();
        (!values.is_empty()).then(|| values.join(if name.eq_ignore_ascii_case("Set-Cookie") { "\n" } else { ", " }))
    }

    /// Rewrites Retry-After as whole seconds from now, at most a day.
    pub(super) fn with_whole_seconds(mut self) -> Reply {
        let value = self.read_header("Retry-After").unwrap_or_default();
        self.headers.retain(|h| !h.0.eq_ignore_ascii_case("Retry-After"));
        let date = |text: &str| http_date(text.as_bytes()).map(|seconds| seconds as f64);
        let now = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |d| d.as_secs_f64());
        let seconds = match date(&value) {
            Some(until) => Some(until - self.read_header("Date").and_then(|text| date(&text)).unwrap_or_else(now)),
            None => value.parse().ok().filter(|seconds| *seconds >= 0.0),
        };
        match seconds {
            Some(seconds) => self.header("Retry-After", &(seconds.ceil() as u64).min(86_400).to_string()),
            None => self,
        }
    }
}

/// The two words of a head's first line, and its `Name: value` lines.
pub fn parse_head(head: &str) -> (&str, &str, Vec<(&str, &str)>) {
    let mut lines = head.split('\n');
    let (first, second) = lines.next().and_then(|line| line.split_once(' ')).unwrap_or_default();
    (first, second, lines.filter_map(|line| line.split_once(": ")).collect())
}

/// Returns the scheme, host and port of a URL, or `None` if the host would refuse the URL.
pub fn origin(url: &str) -> Option<&str> {
    let (scheme, rest) = url.split_once("://")?;
    let host = rest.split(['/', '?', '#']).next()?;
    let is_http = scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https");
    (is_http && !host.is_empty()).then(|| &url[..scheme.len() + 3 + host.len()])
}

const MAX_REDIRECTS: usize = 10;
const CREDENTIALS: [&str; 4] = ["Authorization", "Cookie", "Cookie2", "Www-Authenticate"];
const OF_BODY: [&str; 4] = ["Content-Encoding", "Content-Language", "Content-Location", "Content-Type"];

/// Asks the server, and follows its redirects as the Fetch standard does.
pub fn follow(server: &dyn Fn(&Request) -> Reply, first: &Request) -> Reply {
    let (mut method, mut body) = (first.method, first.body);
    let mut url = first.url.to_string();
    let mut headers = first.headers.to_vec();
    for followed in 0..=MAX_REDIRECTS {
        let reply = server(&Request { method, url: &url, headers: &headers, body });
        let next = match reply.read_header("Location") {
            Some(location) if matches!(reply.status, 301..=303 | 307 | 308) => resolve(&url, &location),
            _ if followed > 0 => return reply.header(":location", &url),
            _ => return reply,
        };
        if url.starts_with("https:") && !next.starts_with("https:") {
            return Reply::failure(Answer::NotGranted);
        }
        let mut dropped = vec!["Referer"];
        if origin(&next) != origin(&url) {
            dropped.extend(CREDENTIALS);
        }
        if (reply.status == 303 && method != "HEAD") || (reply.status < 303 && method == "POST") {
            (method, body) = ("GET", &[]);
            dropped.extend(OF_BODY);
        }
        headers.retain(|h| !dropped.iter().any(|name| name.eq_ignore_ascii_case(h.0)));
        url = next;
    }
    Reply::failure(Answer::Unavailable)
}

/// Returns the URL that a redirect from `base` leads to.
fn resolve(base: &str, location: &str) -> String {
    if origin(location).is_some() {
        return location.into();
    }
    let server = origin(base).unwrap_or_default();
    if location.starts_with("//") {
        return format!("{}:{location}", server.split(':').next().unwrap_or_default());
    }
    let (path, query) = location.split_at(location.find(['?', '#']).unwrap_or(location.len()));
    let from = base[server.len()..].split(['?', '#']).next().unwrap_or_default();
    let path = match path.chars().next() {
        None => from.into(),
        Some('/') => path.into(),
        Some(_) => format!("{}/{path}", from.rsplit_once('/').unwrap_or_default().0),
    };
    let mut parts = Vec::new();
    for part in path.split('/').skip(1) {
        match part {
            "." => {}
            ".." => parts.truncate(parts.len().saturating_sub(1)),
            _ => parts.push(part),
        }
    }
    format!("{server}/{}{query}", parts.join("/"))
}

/// No mock can see the requests of crates that open their own sockets. A test that has them would pass without a sign.
pub fn warn_of_socket_clients() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let manifest = std::fs::read_to_string("Cargo.toml").unwrap_or_default(); // cargo runs tests beside it
        let is_used = |name: &&str| manifest.lines().any(|line| line.trim_start_matches("[dependencies.").split([' ', '=', '.', ']']).next() == Some(name));
        if let Some(name) = ["ureq", "reqwest", "hyper", "minreq", "attohttpc", "isahc", "curl"].into_iter().find(is_used) {
            let warning = format!("guesthand: warning: the requests of {name} reach real servers in these tests; only guesthand::fetch has a mock\n");
            // Cargo would hide the output of eprintln if the test passes.
            std::io::Write::write_all(&mut std::io::stderr(), warning.as_bytes()).expect("write to stderr");
        }
    });
}
