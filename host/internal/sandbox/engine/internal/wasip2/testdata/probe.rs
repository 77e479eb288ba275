//! Does what its payload says, with Rust's standard library. It is built as a command, and with `--cfg native` as a
//! core module that exports `handle`, as those with the SDK do.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

#[link(wasm_import_module = "wasi:cli/exit@0.2.0")]
extern "C" {
    #[link_name = "exit"]
    fn exit_without_code(failed: u32);
}

#[link(wasm_import_module = "wasi:io/poll@0.2.0")]
extern "C" {
    #[link_name = "[method]pollable.block"]
    fn block(pollable: u32);
}

fn kind<T>(result: io::Result<T>) -> String {
    result.map_or_else(|error| format!("{:?}", error.kind()), |_| "ok".into())
}

fn files(dir: &str) -> io::Result<String> {
    let at = |name: &str| format!("{dir}/{name}");
    fs::create_dir(at("d"))?;
    fs::write(at("d/a"), "one")?;
    let (mut first, mut second) =
        (OpenOptions::new().append(true).open(at("d/a"))?, OpenOptions::new().append(true).open(at("d/a"))?);
    first.write_all(b" two")?;
    second.write_all(b" three")?;
    first.write_all(b" four")?;
    fs::rename(at("d/a"), at("b"))?;
    let mut file = OpenOptions::new().read(true).write(true).open(at("b"))?;
    file.seek(SeekFrom::Start(4))?;
    file.write_all(b"TWO")?;
    file.set_len(17)?;
    file.set_times(fs::FileTimes::new().set_accessed(std::time::UNIX_EPOCH + Duration::from_secs(60)))?;
    file.set_modified(std::time::UNIX_EPOCH + Duration::from_secs(86400))?;
    file.sync_all()?;
    let modified = file.metadata()?.modified()?.duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    assert_eq!(file.metadata()?.accessed()?, std::time::UNIX_EPOCH + Duration::from_secs(60));
    for number in 0..400 {
        File::create(at(&format!("d/a file with a long name {number}")))?;
    }
    let listed = fs::read_dir(at("d"))?.collect::<io::Result<Vec<_>>>()?.len();
    let errors = [
        kind(File::open(at("missing"))),
        kind(File::create_new(at("b"))),
        kind(fs::remove_dir(at("d"))),
        kind(File::open(at("b/c"))),
        kind(File::create(at("d"))),
        kind(File::open(at("b/"))),
        kind(fs::remove_file(at("b/"))),
        kind(fs::rename(at("b"), at("c/"))),
        kind(fs::create_dir(at("empty")).and_then(|()| fs::rename(at("empty"), at("d")))),
        kind(fs::rename(at("b"), at("empty"))),
        kind(fs::rename(at("d"), at("empty")).and_then(|()| fs::rename(at("empty"), at("d")))),
        kind(fs::remove_dir_all(at("d"))),
    ];
    Ok(format!("{}, {modified}, {listed}, {}", fs::read_to_string(at("b"))?, errors.join(" ")))
}

#[allow(deprecated)] // its successor for WASI is not stable
fn links(dir: &str) -> io::Result<String> {
    let at = |name: &str| format!("{dir}/{name}");
    fs::write(at("a"), "one")?;
    let made = [kind(fs::hard_link(at("a"), at("hard"))), kind(fs::soft_link("a", at("soft")))].join(" ");
    let (target, is_link) = (fs::read_link(at("given"))?, fs::symlink_metadata(at("given"))?.is_symlink());
    Ok(format!("{made}, {} {is_link} {}", target.display(), fs::read_to_string(at("given"))?))
}

fn options(server: &str) -> io::Result<String> {
    let socket = TcpStream::connect(server)?;
    let before = socket.ttl()?;
    socket.set_ttl(7)?;
    let zero = kind(socket.set_ttl(0));
    Ok(format!("{before} {} {zero} {} {}", socket.ttl()?, socket.local_addr()?, socket.peer_addr()?))
}

/// Performs steps on two connections to the database. A step is the number of one, and then a statement to send, `?`
/// to read an answer, or `.` to close it. The result has the tag of each answer.
fn sql(steps: &str) -> io::Result<String> {
    let (mut sockets, mut tags) = ([None, None], Vec::new());
    for step in steps.split('|') {
        let place = &mut sockets[usize::from(step.starts_with('2'))];
        let mut socket = place.take().map_or_else(|| TcpStream::connect("main:5432"), Ok)?;
        match &step[1..] {
            "." => continue,
            "?" => loop {
                let mut head = [0; 5];
                socket.read_exact(&mut head)?;
                let mut body = vec![0; u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize - 4];
                socket.read_exact(&mut body)?;
                match head[0] {
                    b'C' | b'E' => tags.push(String::from_utf8_lossy(&body[..body.len() - 1]).into_owned()),
                    b'Z' => break,
                    _ => {}
                }
            },
            text => socket
                .write_all(&[b"Q", &(text.len() as u32 + 5).to_be_bytes()[..], text.as_bytes(), b"\0"].concat())?,
        }
        *place = Some(socket);
    }
    std::mem::forget(sockets); // a handler need not close its connections
    Ok(tags.join(", "))
}

/// Writes without blocking while it reads, which a server that echoes needs.
fn echo(server: &str, size: usize) -> io::Result<String> {
    let mut socket = TcpStream::connect(server)?;
    socket.set_nonblocking(true)?;
    let pattern: Vec<u8> = (0..251 * 256).map(|at| (at % 251) as u8).collect();
    let (mut sent, mut got, mut piece) = (0, 0, vec![0; 251 * 255]);
    let patient = |result: io::Result<usize>| match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
        other => other,
    };
    while got < size {
        let before = sent + got;
        if sent < size {
            sent += patient(socket.write(&pattern[sent % 251..][..piece.len().min(size - sent)]))?;
        }
        let count = patient(socket.read(&mut piece))?;
        assert!(piece[..count] == pattern[got % 251..][..count]);
        got += count;
        if sent + got == before {
            std::thread::sleep(Duration::from_micros(100));
        }
    }
    socket.set_nonblocking(false)?;
    socket.shutdown(Shutdown::Write)?;
    Ok(format!("{got} then {}", socket.read(&mut piece)?))
}

/// Writes until the socket has taken nothing for some milliseconds, or has got enough, and does not wait for the rest.
fn leave(server: &str, enough: usize) -> io::Result<String> {
    let mut socket = TcpStream::connect(server)?;
    socket.set_nonblocking(true)?;
    let (piece, mut sent, mut refusals) = (vec![1; 60_000], 0, 0);
    while refusals < 20 && sent < enough {
        match socket.write(&piece) {
            Ok(count) => (sent, refusals) = (sent + count, 0),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                refusals += 1;
                std::thread::sleep(Duration::from_millis(1));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(sent.to_string())
}

fn perform(payload: &str) -> io::Result<String> {
    match payload.split(' ').collect::<Vec<_>>()[..] {
        ["say", text] => Ok(text.into()),
        ["environment", name] => {
            Ok(format!("{:?} {:?}", std::env::args().collect::<Vec<_>>(), std::env::var(name).ok()))
        }
        ["exit", code] => std::process::exit(code.parse().unwrap()),
        ["err"] => {
            eprintln!("the last line");
            unsafe { exit_without_code(1) };
            unreachable!()
        }
        ["misuse"] => {
            println!("opens the first handle");
            unsafe { block(1) };
            unreachable!()
        }
        ["loop"] => loop {
            std::hint::black_box(0);
        },
        ["allocate"] => loop {
            std::hint::black_box(vec![1u8; 1 << 20].leak());
        },
        ["overwrite"] => {
            extern "C" {
                static __heap_end: u8; // the end of the module's own initial memory
            }
            let from = std::hint::black_box(&raw const __heap_end as usize);
            unsafe { (from as *mut u8).write_bytes(0, 1 << 16) };
            Ok("survived".into())
        }
        ["sleep", ms] => {
            let (began, duration) = (Instant::now(), Duration::from_millis(ms.parse().unwrap()));
            std::thread::sleep(duration);
            Ok((began.elapsed() >= duration).to_string())
        }
        ["read", path] => fs::read_to_string(path),
        ["files", dir] => files(dir),
        ["links", dir] => links(dir),
        ["options", server] => options(server),
        ["sql", ..] => sql(&payload[4..]),
        ["connect", server] => Ok(kind(TcpStream::connect(server))),
        ["echo", server, size] => echo(server, size.parse().unwrap()),
        ["write", server, size] => {
            TcpStream::connect(server).and_then(|mut s| s.write_all(&vec![0; size.parse().unwrap()])).map(|()| String::new())
        }
        ["leave", server, enough] => leave(server, enough.parse().unwrap()),
        ["listen"] => Ok([kind(TcpListener::bind("127.0.0.1:0")), kind(UdpSocket::bind("127.0.0.1:0"))].join(" ")),
        ["ssl", server] => {
            let (mut socket, mut answer) = (TcpStream::connect(server)?, [0]);
            socket.write_all(b"\0\0\0\x08\x04\xd2\x16\x2f")?; // PostgreSQL's SSLRequest
            socket.read_exact(&mut answer)?;
            Ok(char::from(answer[0]).into())
        }
        _ => panic!("unknown payload"),
    }
}

#[cfg(not(native))]
fn main() -> io::Result<std::process::ExitCode> {
    let payload = io::read_to_string(io::stdin())?;
    if let Some(code) = payload.strip_prefix("return ") {
        return Ok(code.parse::<u8>().unwrap().into());
    }
    print!("{}", perform(&payload)?);
    Ok(0.into())
}

#[cfg(native)]
mod native {
    use std::collections::HashMap;
    use std::sync::Mutex;

    #[link(wasm_import_module = "guesthand_v1")]
    extern "C" {
        fn payload_read(to: *mut u8, size: usize, offset: usize) -> usize;
        fn result_write(bytes: *const u8, size: usize) -> i32;
    }

    static SEEN: Mutex<Option<HashMap<String, u32>>> = Mutex::new(None);

    #[used]
    #[link_section = ".init_array"]
    static CONSTRUCTOR: extern "C" fn() = construct;

    extern "C" fn construct() {
        println!("starting"); // the handle of stdout becomes part of the image
        *SEEN.lock().unwrap() = Some(HashMap::new());
    }

    #[no_mangle]
    extern "C" fn _initialize() {
        extern "C" {
            fn __wasm_call_ctors();
        }
        unsafe { __wasm_call_ctors() }
    }

    /// The result begins with how often this instance has seen the payload.
    #[no_mangle]
    extern "C" fn handle() -> i64 {
        let mut payload = [0; 256];
        let size = unsafe { payload_read(payload.as_mut_ptr(), payload.len(), 0) };
        let payload = std::str::from_utf8(&payload[..size]).unwrap();
        println!("handling");
        let mut seen = SEEN.lock().unwrap();
        let times = seen.as_mut().unwrap().entry(payload.into()).and_modify(|times| *times += 1).or_insert(1);
        let result = format!("{times} {}", super::perform(payload).unwrap());
        unsafe { result_write(result.as_ptr(), result.len()) }.into()
    }
}
