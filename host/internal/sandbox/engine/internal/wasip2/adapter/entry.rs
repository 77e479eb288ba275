//! The entries that the host calls, and the ways in which a run ends.

use crate::global::Global;
use crate::trap::check_canary;
use crate::{cli, host, http, tasks};

pub const SUCCESS: i64 = 0;
pub const RETRY: i64 = 1;
pub const RETRY_AFTER: i64 = 10;
pub const PERMANENT: i64 = 12;

/// Counts the messages of a native handler. It stays 0 in a command.
static MESSAGE: Global<u64> = Global::new(0);

/// The code that the C library was given, before it cut that down to ok or err.
static EXIT_CODE: Global<Option<u32>> = Global::new(None);

pub fn message() -> u64 {
    *MESSAGE.borrow()
}

/// Is also true while a native handler starts, because a command's constructors run before its entry.
pub fn is_command() -> bool {
    message() == 0
}

/// Lets a success stand only when the bytes that the guest has written are delivered.
fn confirmed(outcome: i64) -> i64 {
    check_canary();
    if outcome != SUCCESS {
        return outcome;
    }
    match tasks::deliver() {
        Ok(()) => SUCCESS,
        Err(why) => {
            host::set_error(&why);
            RETRY
        }
    }
}

fn native(handle: impl FnOnce() -> i64) -> i64 {
    check_canary();
    *MESSAGE.borrow_mut() += 1;
    let outcome = confirmed(handle());
    tasks::end_message();
    outcome
}

/// Returns the exit code for WASI's ok or err.
fn code_of(failed: bool) -> u32 {
    check_canary();
    match EXIT_CODE.take() {
        Some(code) if code != 0 => code,
        _ if !failed => 0,
        _ if !is_command() => RETRY as u32, // no code would help, because any exit of a native handler is a failure
        _ => {
            cli::add_to_last_line(
                "WASI 0.2 passed no exit code, so this is a retry; for another outcome, \
                use exit-with-code, wasi:http/incoming-handler or guesthand's SDK",
            );
            RETRY as u32
        }
    }
}

#[export_name = "command"]
extern "C" fn command() {
    // SAFETY: it has no pointers.
    let code = confirmed(code_of(unsafe { host::guest_run() } != 0).into());
    if code != SUCCESS {
        proc_exit(code as u32);
    }
}

#[export_name = "serve"]
extern "C" fn serve() -> i64 {
    native(http::serve_message)
}

#[export_name = "handle"]
extern "C" fn handle() -> i64 {
    // SAFETY: it has no pointers.
    native(|| unsafe { host::guest_handle() })
}

#[export_name = "exit_code"]
extern "C" fn exit_code(code: u32) {
    check_canary();
    EXIT_CODE.replace(Some(code));
}

#[export_name = "wasi:cli/exit#exit"]
extern "C" fn exit(status: u32) {
    proc_exit(code_of(status != 0));
}

#[export_name = "wasi:cli/exit#exit-with-code"]
extern "C" fn exit_with_code(low_bits: u32) {
    let low_bits = low_bits & 0xff;
    proc_exit(EXIT_CODE.take().filter(|code| code & 0xff == low_bits).unwrap_or(low_bits));
}

#[export_name = "wasi_snapshot_preview1#proc_exit"]
extern "C" fn exit_of_preview1(code: u32) {
    proc_exit(code);
}

fn proc_exit(code: u32) -> ! {
    // SAFETY: it has no pointers.
    unsafe { host::proc_exit(confirmed(code.into()) as u32) }
}

/// Older C libraries reserve a descriptor for each socket in this way. The host has none from here to 2^30.
const FIRST_RESERVED: u32 = 1 << 29;

static RESERVED: Global<u32> = Global::new(0);

#[export_name = "wasi_snapshot_preview1#adapter_open_badfd"]
extern "C" fn reserve_descriptor(out: crate::canon::Out<u32>) -> u32 {
    out.put(FIRST_RESERVED + RESERVED.replace_with(|count| (*count + 1) % FIRST_RESERVED));
    0
}

#[export_name = "wasi_snapshot_preview1#adapter_close_badfd"]
extern "C" fn release_descriptor(fd: u32) -> u32 {
    const EBADF: u32 = 8;
    if (FIRST_RESERVED..2 * FIRST_RESERVED).contains(&fd) {
        0
    } else {
        EBADF
    }
}
