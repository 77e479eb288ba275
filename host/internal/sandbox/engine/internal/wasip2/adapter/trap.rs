//! Ends a run that cannot go on, with the reason as its error text.

use crate::host;

pub fn trap(reason: impl AsRef<[u8]>) -> ! {
    host::set_error(reason.as_ref());
    core::arch::wasm32::unreachable()
}

/// Ends the run of a guest that has broken a rule of WASI.
pub fn misuse(what: &str) -> ! {
    trap(text!("the handler has misused WASI 0.2: ", what))
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo) -> ! {
    trap("the adapter for WASI 0.2 has failed; the handler may have overwritten its memory")
}

const INTACT: u64 = 0x7761_7369_7032_a55a;

static mut CANARY: u64 = INTACT;

/// Ends the run if the guest has taken the adapter's memory, which lies behind its own, for a part of its heap.
pub fn check_canary() {
    // SAFETY: only a faulty guest writes it.
    if unsafe { (&raw const CANARY).read_volatile() } != INTACT {
        overwritten()
    }
}

/// The adapter's strings may be overwritten too, so this text is made of constants in the code.
#[cold]
fn overwritten() -> ! {
    const TEXT: [u8; 128] = *b"the handler has overwritten the adapter for WASI 0.2: its allocator takes \
        memory that it has not grown. Please build for wasip1.";
    // SAFETY: both are 128 bytes, and any bytes are valid.
    const WORDS: [u64; 16] = unsafe { core::mem::transmute(TEXT) };
    let mut words = [0u64; 16];
    macro_rules! fill {
        ($($at:literal)+) => {
            // SAFETY: the places are in a local variable.
            unsafe { $((&raw mut words[$at]).write_volatile(const { WORDS[$at] });)+ }
        };
    }
    fill!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
    trap(crate::canon::bytes(words.as_ptr() as usize, TEXT.len()))
}
