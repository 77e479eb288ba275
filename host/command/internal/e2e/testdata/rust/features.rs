//! A handler that uses the parts of the Rust SDK that need a running host. The payload's words say what it does.

#[path = "../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use guesthand::tcp::TcpStream;
use guesthand::*;
use std::io::{Read, Write};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

static CONSTRUCTED: AtomicU32 = AtomicU32::new(0);
static STARTED: AtomicU32 = AtomicU32::new(0);

#[cfg(target_env = "p2")] // Rust 1.63 has no constructors
#[link_section = ".init_array"]
#[used]
static CONSTRUCTOR: extern "C" fn() = {
    extern "C" fn count() {
        CONSTRUCTED.fetch_add(1, Relaxed);
    }
    count
};

#[cfg(not(no_start))]
#[no_mangle]
pub extern "C" fn _initialize() {
    guesthand::start(|| -> Result {
        STARTED.fetch_add(1, Relaxed);
        config("broken").map_or(Ok(()), |why| Err(why.into()))
    })
}

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|m| -> Result {
        let result = match m.ended_cohort() {
            Some(ended) => report(&ended).into_bytes(),
            None => operate(m, &String::from_utf8(m.payload())?)?,
        };
        Ok(m.write(&result)?)
    })
}

fn operate(m: &Message, payload: &str) -> Result<Vec<u8>> {
    let text = match payload.split(' ').collect::<Vec<_>>()[..] {
        ["started"] => format!("constructed {:?}, started {:?}", CONSTRUCTED, STARTED),
        ["panic"] => panic!("boom"),
        ["cohort", fillers] => split(fillers.parse()?)?,
        ["filler"] => "-".into(),
        ["text"] => format!("\"<é>\"\n{:?} {:?}", m.header("Guesthand-Priority"), m.cohort().map(|id| id.len())),
        ["bytes"] => return Ok(vec![0xff, 0xfe, 0, 0x3f]),
        ["large"] => return Ok(vec![b'x'; (1 << 20) + 1]),
        ["dead"] => Err(permanent("no customer"))?,
        ["now"] => {
            send_now(&[message("log first"), message("log second")])?;
            Err(permanent("failed afterwards"))?
        }
        ["now", queue] => send_now(&[Outgoing { queue, ..message("") }]).map(|()| "sent".into())?,
        ["log", line] => {
            log(Level::Info, &format!("has got {}", line));
            String::new()
        }
        ["progress", fraction, url] => {
            progress(fraction.parse().ok(), "4 of 10 rows")?;
            fetch(&get(url))?.status.to_string()
        }
        ["signal", name] => {
            let payload = await_signal(name, Duration::from_secs(3600))?;
            String::from_utf8(payload.ok_or("timed out")?)?
        }
        ["redirect", url] => redirect(url)?,
        ["stream", url, size] => stream(url, size.parse()?)?,
        ["tcp", address, greeting] => converse(address, greeting).unwrap_or_else(|e| format!("{:?}: {}", e.kind(), e)),
        _ => Err(permanent("unknown operation"))?,
    };
    Ok(text.into_bytes())
}

fn message(payload: &str) -> Outgoing<'_> {
    Outgoing { queue: "q", job: "rust", payload: payload.as_bytes(), ..Outgoing::default() }
}

fn get(url: &str) -> Request<'_> {
    Request { url, ..Request::default() }
}

fn split(fillers: usize) -> Result<String> {
    let id = open_cohort(&Cohort { then: message(""), name: "rows", timeout: Duration::from_secs(3600), hold: false })?;
    let headers = &[member_of(&id), Priority::High.header()];
    for payload in std::iter::repeat("filler").take(fillers).chain(["text", "bytes", "large", "dead"]) {
        send(&Outgoing { headers, ..message(payload) })?;
    }
    Ok(id)
}

fn report(c: &EndedCohort) -> String {
    let mut text = format!("{} {} {}={}+{}\n", c.name, c.state, c.total, c.succeeded, c.dead);
    for member in cohort_members(&c.id, "") {
        text += &match member {
            Ok(m) => match String::from_utf8(m.result) {
                Ok(result) if result == "-" => result,
                Ok(result) => format!("\n{} {} {} {}{}", m.number, m.job, m.state, result, m.error),
                Err(binary) => format!("\n{:x?}", binary.as_bytes()),
            },
            Err(e) => format!("\n{}", e),
        };
    }
    let foreign: Vec<_> = cohort_members("other", "").map(|m| m.err().and_then(|e| e.answer())).collect();
    text + &format!("\n{} dead, {:?}", cohort_members(&c.id, "dead").count(), foreign)
}

fn redirect(url: &str) -> Result<String> {
    let followed = fetch(&get(url))?;
    let manual = fetch_with(&get(url), &[FetchOption::NoRedirects, FetchOption::Peer])?;
    let (location, peer) = (followed.header(":location"), manual.header(":peer"));
    Ok(format!("{} {}, {} {}", followed.status, location.unwrap_or_default(), manual.status, peer.unwrap_or_default()))
}

/// Uploads that many bytes, and counts the bytes that come back.
fn stream(url: &str, size: u64) -> Result<String> {
    let request = Request { method: "POST", ..get(url) };
    let (response, mut body) = fetch_stream(&request, &[], Some(&mut std::io::repeat(b'x').take(size)))?;
    response.check()?;
    Ok(std::io::copy(&mut body, &mut std::io::sink())?.to_string())
}

fn converse(address: &str, greeting: &str) -> std::io::Result<String> {
    let mut server = TcpStream::connect(address)?;
    server.write_all(format!("{}\n", greeting).as_bytes())?;
    if greeting == "starttls" {
        server.read_exact(&mut [0])?;
        server.start_tls("")?;
    }
    let sent: Vec<u8> = (0..150_000).map(|n| (n % 251) as u8).collect();
    server.write_all(&sent)?;
    server.shutdown_write()?;
    let mut answer = Vec::new();
    server.read_to_end(&mut answer)?;
    Ok(format!("equal: {}", answer == sent))
}
