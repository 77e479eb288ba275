//! wasi:random.

use crate::canon::{self, Out};
use crate::host;
use crate::trap::misuse;

fn fill(to: *mut u8, size: usize) {
    // SAFETY: both callers pass memory of that size.
    host::must("random_get", unsafe { host::random_get(to, size) });
}

fn draw<const N: usize>() -> [u64; N] {
    let mut numbers = [0; N];
    fill(numbers.as_mut_ptr().cast(), size_of_val(&numbers));
    numbers
}

#[export_name = "wasi:random/random#get-random-bytes"]
extern "C" fn bytes(length: u64, out: Out<host::Span>) {
    let length = usize::try_from(length).unwrap_or_else(|_| misuse("it asks for more random bytes than a memory has"));
    let address = canon::allocate(1, length);
    fill(address as *mut u8, length);
    out.put([address, length]);
}

#[export_name = "wasi:random/random#get-random-u64"]
extern "C" fn number() -> u64 {
    draw::<1>()[0]
}

#[export_name = "wasi:random/insecure#get-insecure-random-bytes"]
extern "C" fn insecure_bytes(length: u64, out: Out<host::Span>) {
    bytes(length, out);
}

#[export_name = "wasi:random/insecure#get-insecure-random-u64"]
extern "C" fn insecure_number() -> u64 {
    number()
}

/// This is the seed of hash tables, which messages may share. A start that drew it would get no image.
///
/// The adapter does not read start.watched, because it cannot see what the guest makes of the seed.
#[export_name = "wasi:random/insecure-seed#insecure-seed"]
extern "C" fn insecure_seed(out: Out<[u64; 2]>) {
    let Some(text) = host::attribute(b"start.seed") else { return out.put(draw()) };
    let seed =
        text.iter().filter_map(|&digit| char::from(digit).to_digit(16)).fold(0, |all, d| all << 4 | u128::from(d));
    out.put([seed as u64, (seed >> 64) as u64]);
}
