//! What the programs share. Each reads the address of its server from standard input, and prints what it got.

pub mod requests;

pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

pub fn input() -> Result<String> {
    Ok(std::io::read_to_string(std::io::stdin())?)
}

/// Returns bytes of every value, in an order that shows a lost or repeated piece.
pub fn pattern(size: usize) -> Vec<u8> {
    let mut bytes = (0..=250).collect::<Vec<u8>>().repeat(size / 251 + 1);
    bytes.truncate(size);
    bytes
}

/// Describes a large value without printing it.
pub fn describe(bytes: &[u8]) -> String {
    let state = if bytes == pattern(bytes.len()) { "intact" } else { "damaged" };
    format!("{} bytes, {state}", bytes.len())
}
