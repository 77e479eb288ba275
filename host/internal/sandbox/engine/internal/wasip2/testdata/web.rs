//! An incoming-handler that does what its payload says. It declares its imports by hand, so it needs no crate.

use std::alloc::{alloc, Layout};

macro_rules! imports {
    ($module:literal: $($name:literal $function:ident($($Type:ty),*) $(-> $Result:ty)?;)+) => {
        #[link(wasm_import_module = $module)]
        extern "C" {
            $(#[link_name = $name] fn $function($(_: $Type),*) $(-> $Result)?;)+
        }
    };
}

type Text = *const u8;
type Out = *mut Returned;

imports! { "wasi:http/types@0.2.0":
    "[constructor]fields" new_fields() -> u32;
    "[method]fields.append" append(u32, Text, usize, Text, usize, Out);
    "[method]fields.entries" entries(u32, Out);
    "[resource-drop]fields" drop_fields(u32);
    "[method]incoming-request.headers" request_headers(u32) -> u32;
    "[method]incoming-request.consume" consume_request(u32, Out);
    "[method]incoming-body.stream" body_stream(u32, Out);
    "[static]incoming-body.finish" finish_incoming(u32) -> u32;
    "[method]future-trailers.subscribe" subscribe_trailers(u32) -> u32;
    "[method]future-trailers.get" get_trailers(u32, Out);
    "[resource-drop]incoming-body" drop_incoming_body(u32);
    "[constructor]outgoing-response" new_response(u32) -> u32;
    "[method]outgoing-response.set-status-code" set_status(u32, u32) -> u32;
    "[method]outgoing-response.body" response_body(u32, Out);
    "[static]response-outparam.set" set_response(u32, u32, u32, u32, u64, usize, u32, u32, u32);
    "[method]outgoing-body.write" body_write(u32, Out);
    "[static]outgoing-body.finish" finish(u32, u32, u32, Out);
    "[resource-drop]outgoing-body" drop_outgoing_body(u32);
    "[constructor]outgoing-request" new_request(u32) -> u32;
    "[method]outgoing-request.set-method" set_method(u32, u32, Text, usize) -> u32;
    "[method]outgoing-request.set-scheme" set_scheme(u32, u32, u32, u32, u32) -> u32;
    "[method]outgoing-request.set-authority" set_authority(u32, u32, Text, usize) -> u32;
    "[method]outgoing-request.set-path-with-query" set_path(u32, u32, Text, usize) -> u32;
    "[method]outgoing-request.body" request_body(u32, Out);
    "[constructor]request-options" new_options() -> u32;
    "[method]request-options.set-first-byte-timeout" set_first_byte(u32, u32, u64) -> u32;
    "[method]request-options.set-between-bytes-timeout" set_between_bytes(u32, u32, u64) -> u32;
    "[method]future-incoming-response.subscribe" subscribe(u32) -> u32;
    "[method]future-incoming-response.get" get_response(u32, Out);
    "[resource-drop]future-incoming-response" drop_future(u32);
    "[method]incoming-response.status" status(u32) -> u32;
    "[method]incoming-response.consume" consume_response(u32, Out);
    "[resource-drop]incoming-response" drop_response(u32);
    "http-error-code" error_code(u32, Out);
}
imports! { "wasi:http/outgoing-handler@0.2.0": "handle" send(u32, u32, u32, Out); }
imports! { "wasi:io/poll@0.2.0":
    "[method]pollable.block" block(u32);
    "[resource-drop]pollable" drop_pollable(u32);
}
imports! { "wasi:io/streams@0.2.0":
    "[method]input-stream.blocking-read" read(u32, u64, Out);
    "[resource-drop]input-stream" drop_input(u32);
    "[method]output-stream.blocking-write-and-flush" write(u32, Text, usize, Out);
    "[method]output-stream.blocking-splice" splice(u32, u32, u64, Out);
    "[resource-drop]output-stream" drop_output(u32);
}

#[repr(C, align(8))]
struct Returned([u32; 16]);

impl Returned {
    fn byte(&self, at: usize) -> u8 {
        self.0[at / 4].to_le_bytes()[at % 4]
    }
}

/// Calls an import whose last parameter is the place for its result.
macro_rules! call {
    ($function:ident($($argument:expr),*)) => {{
        let mut returned = Returned([0; 16]);
        $function($($argument,)* &mut returned);
        returned
    }};
}

#[no_mangle]
unsafe extern "C" fn cabi_realloc(_: usize, _: usize, align: usize, size: usize) -> *mut u8 {
    match size {
        0 => align as *mut u8,
        _ => alloc(Layout::from_size_align_unchecked(size, align)),
    }
}

unsafe fn owned(address: u32, length: u32) -> Vec<u8> {
    Vec::from_raw_parts(address as *mut u8, length as usize, length as usize)
}

/// Returns 0, or 1 plus the case of header-error.
unsafe fn add_field(fields: u32, name: &str, value: &str) -> u8 {
    let added = call!(append(fields, name.as_ptr(), name.len(), value.as_ptr(), value.len()));
    added.byte(0) + added.byte(1)
}

unsafe fn fields(words: &[&str]) -> u32 {
    let fields = new_fields();
    for (name, value) in words.iter().filter_map(|word| word.split_once('=')) {
        assert_eq!(add_field(fields, name, &value.replace('_', " ")), 0);
    }
    fields
}

/// Returns the beginning and the size of a body, or the case of an error-code.
unsafe fn read_body(body: u32) -> Result<(String, u64), u8> {
    let (stream, mut text, mut size) = (call!(body_stream(body)).0[1], String::new(), 0);
    loop {
        let piece = call!(read(stream, 1 << 16));
        match (piece.byte(0), piece.byte(4)) {
            (0, _) => {
                let bytes = owned(piece.0[1], piece.0[2]);
                text.extend(bytes.iter().take(200 - text.len()).map(|&byte| char::from(byte)));
                size += bytes.len() as u64;
            }
            (_, 0) => return Err(call!(error_code(piece.0[2])).byte(8)),
            _ => break,
        }
    }
    drop_input(stream);
    drop_incoming_body(body);
    Ok((text, size))
}

/// Reports whether all writes have succeeded.
unsafe fn write_body(body: u32, bytes: &[u8], times: usize) -> bool {
    let stream = call!(body_write(body)).0[1];
    let written = (0..times).all(|_| call!(write(stream, bytes.as_ptr(), bytes.len())).byte(0) == 0);
    drop_output(stream);
    written
}

/// Ends a body in the way that the words say.
unsafe fn end_body(body: u32, words: &[&str]) {
    if words.contains(&"drop") {
        drop_outgoing_body(body);
    } else if words.contains(&"trailers") {
        call!(finish(body, 1, fields(&["a=b"])));
    } else if !words.contains(&"leave") {
        call!(finish(body, 0, 0));
    }
}

/// Begins a request whose body has that many pieces of 4096 bytes, and returns its future.
unsafe fn begin(server: &str, path: &str, pieces: usize, words: &[&str]) -> u32 {
    const GET: u32 = 0;
    const POST: u32 = 2;
    const TIMEOUT: u64 = 300_000_000;
    let (request, options) = (new_request(fields(words)), new_options());
    assert_eq!(set_scheme(request, 1, 0, 0, 0), 0);
    assert_eq!(set_authority(request, 1, server.as_ptr(), server.len()), 0);
    assert_eq!(set_path(request, 1, path.as_ptr(), path.len()), 0);
    set_first_byte(options, words.contains(&"first-byte").into(), TIMEOUT);
    set_between_bytes(options, words.contains(&"between-bytes").into(), TIMEOUT);
    let body = (pieces > 0).then(|| {
        set_method(request, if words.contains(&"get") { GET } else { POST }, std::ptr::null(), 0);
        call!(request_body(request)).0[1]
    });
    let future = call!(send(request, 1, options)).0[2];
    if words.contains(&"ask-first") {
        call!(get_response(future));
    }
    if let Some(body) = body {
        let written = write_body(body, &[b'x'; 4096], pieces);
        assert!(written || !words.contains(&"ask-first"), "a write has failed");
        end_body(body, words);
    }
    future
}

unsafe fn wait_for(pollable: u32) {
    block(pollable);
    drop_pollable(pollable);
}

unsafe fn await_response(future: u32) -> Returned {
    wait_for(subscribe(future));
    let got = call!(get_response(future));
    drop_future(future);
    got
}

/// Skips a response's body, and tells what the trailers say about its end.
unsafe fn trailers(future: u32) -> String {
    let trailers = finish_incoming(call!(consume_response(await_response(future).0[6])).0[1]);
    wait_for(subscribe_trailers(trailers));
    let (got, again) = (call!(get_trailers(trailers)), call!(get_trailers(trailers)));
    assert_eq!([got.byte(0), got.byte(8), again.byte(0), again.byte(8)], [1, 0, 1, 1]);
    format!("{} {}", if got.byte(16) == 0 { "trailers" } else { "error" }, got.byte(24))
}

/// Splices a response's body into the response to the message.
unsafe fn pass_on(future: u32, out: u32) {
    let from = call!(body_stream(call!(consume_response(await_response(future).0[6])).0[1])).0[1];
    let body = begin_response(out, 200, &[]);
    let to = call!(body_write(body)).0[1];
    let end = std::iter::repeat_with(|| call!(splice(to, from, u64::MAX))).find(|moved| moved.byte(0) != 0).unwrap();
    drop_output(to);
    end_body(body, if end.byte(8) == 0 { &["drop"] } else { &[] });
}

unsafe fn outcome(future: u32) -> String {
    let got = await_response(future);
    if got.byte(16) != 0 {
        return format!("error {}", got.byte(24));
    }
    let (status, body) = (status(got.0[6]), read_body(call!(consume_response(got.0[6])).0[1]));
    drop_response(got.0[6]);
    match body {
        Ok((text, size)) if size < 200 => format!("{status} {text}"),
        Ok((_, size)) => format!("{status} {size} bytes"),
        Err(case) => format!("{status} error {case}"),
    }
}

unsafe fn list_headers(request: u32) -> String {
    let headers = request_headers(request);
    let list = call!(entries(headers));
    drop_fields(headers);
    let text = |address, length| String::from_utf8(owned(address, length)).unwrap();
    let pairs = std::slice::from_raw_parts(list.0[0] as *const [u32; 4], list.0[1] as usize);
    pairs.iter().map(|&[a, b, c, d]| format!("{}: {}\n", text(a, b), text(c, d))).collect()
}

/// Tries what the rules forbid, and returns the errors.
unsafe fn break_rules(request: u32) -> String {
    let (own, outgoing) = (new_fields(), new_request(new_fields()));
    let headers = [("a\nb", "c"), (":options", "web"), ("a", "b\r\nc: d"), ("Host", "other")]
        .map(|(name, value)| add_field(own, name, value));
    let immutable = add_field(request_headers(request), "a", "b");
    let paths = ["/a\nb: c", "/a b", ".other/", "@other/"].map(|path| set_path(outgoing, 1, path.as_ptr(), path.len()));
    let servers = ["a/b", "a@b", "a\nb", "a:x"].map(|server| set_authority(outgoing, 1, server.as_ptr(), server.len()));
    format!("{headers:?} {immutable} {paths:?} {servers:?} {}", set_method(outgoing, 9, "GET /".as_ptr(), 5))
}

/// Sets the response, and returns its body.
unsafe fn begin_response(out: u32, status: u32, words: &[&str]) -> u32 {
    let response = new_response(fields(words));
    assert_eq!(set_status(response, status), 0);
    let body = call!(response_body(response)).0[1];
    set_response(out, 0, response, 0, 0, 0, 0, 0, 0);
    body
}

unsafe fn respond(out: u32, status: u32, text: &str, times: usize, words: &[&str]) {
    let body = begin_response(out, status, words);
    write_body(body, text.as_bytes(), times);
    end_body(body, words);
}

#[export_name = "wasi:http/incoming-handler@0.2.0#handle"]
unsafe extern "C" fn serve(request: u32, out: u32) {
    const INTERNAL_ERROR: u32 = 38;
    let (payload, _) = read_body(call!(consume_request(request)).0[1]).unwrap();
    let words: Vec<&str> = payload.split(' ').collect();
    let number = |word: &str| word.parse::<usize>().unwrap();
    let result = match words[..] {
        ["status", status, ..] => return respond(out, number(status) as u32, "the body", 1, &words),
        ["large"] => return respond(out, 200, &"x".repeat(4096), 300, &words),
        ["nothing"] => return,
        ["error", why] => return set_response(out, 1, INTERNAL_ERROR, 1, why.as_ptr() as u64, why.len(), 0, 0, 0),
        ["headers"] => list_headers(request),
        ["rules"] => break_rules(request),
        ["request", server, path, pieces, ..] => outcome(begin(server, path, number(pieces), &words[4..])),
        ["trailers", server, path] => trailers(begin(server, path, 0, &[])),
        ["pass", server, path] => return pass_on(begin(server, path, 0, &[]), out),
        ["forget", server, path, ..] => {
            drop_future(begin(server, path, 1, &words[3..]));
            String::new()
        }
        ["many", server, path, rounds, at_once] => {
            let round = |_| {
                let futures: Vec<u32> = (0..number(at_once)).map(|_| begin(server, path, 0, &[])).collect();
                futures.into_iter().rev().filter(|&future| outcome(future).starts_with("200")).count()
            };
            (0..number(rounds)).map(round).sum::<usize>().to_string()
        }
        _ => panic!("unknown payload"),
    };
    respond(out, 200, &result, 1, &[]);
}
