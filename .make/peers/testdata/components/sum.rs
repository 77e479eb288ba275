//! A small command: it adds up the payload.

use std::io::Read;

fn main() -> std::io::Result<()> {
    let mut payload = Vec::new();
    std::io::stdin().read_to_end(&mut payload)?;
    print!("{}", payload.iter().map(|&byte| u64::from(byte)).sum::<u64>());
    Ok(())
}
