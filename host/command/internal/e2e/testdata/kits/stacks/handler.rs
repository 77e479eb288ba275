mod guesthand;

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(on_message)
}

fn on_message(m: &guesthand::Message) -> guesthand::Result {
    let name = m.payload();
    let n = if name == b"spin" { collatz(name.len()) } else { reserve(name.len()) };
    Ok(m.write(n.to_string().as_bytes())?)
}

fn collatz(mut n: usize) -> usize {
    while n != 77777 {
        n = if n & 1 == 0 { n / 2 } else { 3 * n + 1 };
    }
    n
}

fn reserve(n: usize) -> usize {
    Vec::<u64>::with_capacity(usize::MAX / n).capacity()
}
