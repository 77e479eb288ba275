//! The adapter's imports, except those for files. abi/ABI.md describes the host's.

use alloc::vec::Vec;

use crate::trap::trap;

pub const ABSENT: i32 = -1;
pub const NOT_GRANTED: i32 = -2;
pub const TOO_LARGE: i32 = -3;
pub const UNAVAILABLE: i32 = -4;
pub const MALFORMED: i32 = -5;
pub const TIMED_OUT: i32 = -6;

/// An address and a length, as in preview 1's vectors.
pub type Span = [usize; 2];

#[link(wasm_import_module = "wasi_snapshot_preview1")]
extern "C" {
    pub fn args_get(pointers: *mut usize, texts: *mut u8) -> u32;
    pub fn args_sizes_get(count: *mut usize, size: *mut usize) -> u32;
    pub fn clock_res_get(clock: u32, resolution: *mut u64) -> u32;
    pub fn clock_time_get(clock: u32, precision: u64, time: *mut u64) -> u32;
    pub fn environ_get(pointers: *mut usize, texts: *mut u8) -> u32;
    pub fn environ_sizes_get(count: *mut usize, size: *mut usize) -> u32;
    pub fn fd_close(fd: u32) -> u32;
    pub fn fd_write(fd: u32, spans: *const Span, count: usize, written: *mut usize) -> u32;
    pub fn poll_oneoff(subscriptions: *const [u64; 6], events: *mut [u64; 4], count: usize, got: *mut usize) -> u32;
    pub fn proc_exit(code: u32) -> !;
    pub fn random_get(to: *mut u8, size: usize) -> u32;
}

#[link(wasm_import_module = "guesthand_v1")]
extern "C" {
    fn attribute_read(name: *const u8, name_len: usize, to: *mut u8, size: usize) -> i32;
    fn call_start(
        name: *const u8,
        name_len: usize,
        target: *const u8,
        target_len: usize,
        body: *const u8,
        body_len: usize,
        ms: i64,
    ) -> i32;
    fn call_wait(id: u32, to: *mut u8, size: usize) -> i32;
    fn error_write(text: *const u8, size: usize) -> i32;
    fn http_body_read(to: *mut u8, size: usize, offset: usize) -> i32;
    fn http_body_size() -> i32;
    fn http_header_read(name: *const u8, name_len: usize, to: *mut u8, size: usize) -> i32;
    fn http_start(head: *const u8, head_len: usize, body: *const u8, body_len: usize) -> i32;
    fn http_wait(id: u32) -> i32;
    fn log_write(level: i32, text: *const u8, size: usize);
    fn payload_read(to: *mut u8, size: usize, offset: usize) -> i32;
    fn payload_size() -> i32;
    fn result_write(bytes: *const u8, size: usize) -> i32;
}

#[link(wasm_import_module = "guest")]
extern "C" {
    pub fn realloc(old: usize, old_size: usize, align: usize, size: usize) -> usize;
    #[link_name = "run"]
    pub fn guest_run() -> u32;
    #[link_name = "serve"]
    pub fn guest_serve(request: u32, response: u32);
    #[link_name = "handle"]
    pub fn guest_handle() -> i64;
}

/// Checks a function of preview 1 whose counterpart in WASI 0.2 has no way to fail.
pub fn must(function: &str, errno: u32) {
    if errno != 0 {
        trap(text!("the host's ", function, " has failed with the error number ", u64::from(errno)));
    }
}

fn checked(answer: i32) -> Result<u32, i32> {
    u32::try_from(answer).map_err(|_| answer)
}

/// Reads through a function that copies as much as fits, and returns the full size.
fn read_all(read: impl Fn(*mut u8, usize) -> i32) -> Result<Vec<u8>, i32> {
    let mut bytes = Vec::new();
    loop {
        let size = checked(read(bytes.as_mut_ptr(), bytes.capacity()))? as usize;
        if size <= bytes.capacity() {
            // SAFETY: the host has written that many.
            unsafe { bytes.set_len(size) };
            return Ok(bytes);
        }
        bytes.reserve_exact(size);
    }
}

// SAFETY, for all functions below: the host stays within the lengths that it is given.

pub fn attribute(name: &[u8]) -> Option<Vec<u8>> {
    read_all(|to, size| unsafe { attribute_read(name.as_ptr(), name.len(), to, size) }).ok()
}

pub fn set_error(text: &[u8]) {
    unsafe { error_write(text.as_ptr(), text.len()) }; // it keeps the text even if it returns an error
}

pub fn warn(text: &[u8]) {
    const WARNING: i32 = 4;
    unsafe { log_write(WARNING, text.as_ptr(), text.len()) }
}

pub fn add_to_result(bytes: &[u8]) -> Result<(), i32> {
    checked(unsafe { result_write(bytes.as_ptr(), bytes.len()) }).map(drop)
}

/// Returns 0 while the instance starts.
pub fn payload_length() -> usize {
    unsafe { payload_size() }.max(0) as usize
}

pub fn read_payload(to: &mut [u8], offset: usize) -> usize {
    unsafe { payload_read(to.as_mut_ptr(), to.len(), offset) }.max(0) as usize
}

pub fn start_call(name: &str, target: &[u8], body: &[u8], ms: i64) -> Result<u32, i32> {
    checked(unsafe {
        call_start(name.as_ptr(), name.len(), target.as_ptr(), target.len(), body.as_ptr(), body.len(), ms)
    })
}

pub fn await_call(id: u32) -> Result<Vec<u8>, i32> {
    read_all(|to, size| unsafe { call_wait(id, to, size) })
}

/// Makes a call and waits for its answer.
pub fn call(name: &str, target: &[u8], body: &[u8]) -> Result<Vec<u8>, i32> {
    await_call(start_call(name, target, body, 0)?)
}

/// Tells the host of something that no handler may do, so that the operator hears of it if the run succeeds.
pub fn report_refusal(why: &str) {
    let _ = start_call("run_refused", b"grant", why.as_bytes(), 0); // it fails only without a text
}

pub fn start_request(head: &[u8], body: &[u8]) -> Result<u32, i32> {
    checked(unsafe { http_start(head.as_ptr(), head.len(), body.as_ptr(), body.len()) })
}

/// Returns the status. The next two functions then read this response.
pub fn await_response(id: u32) -> Result<u32, i32> {
    checked(unsafe { http_wait(id) })
}

/// Returns nothing if the header is absent, and all headers for an empty name.
pub fn response_header(name: &str) -> Vec<u8> {
    read_all(|to, size| unsafe { http_header_read(name.as_ptr(), name.len(), to, size) }).unwrap_or_default()
}

pub fn response_body() -> Result<Vec<u8>, i32> {
    let mut body = alloc::vec![0; checked(unsafe { http_body_size() })? as usize];
    checked(unsafe { http_body_read(body.as_mut_ptr(), body.len(), 0) })?;
    Ok(body)
}
