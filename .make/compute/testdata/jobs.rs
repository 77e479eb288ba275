//! The jobs that Rust can do without crates. A message is "JOB COUNT KEY", and its result a checksum of what the job made.
use std::fmt::Write;

fn template(items: &[(String, f64)]) -> Vec<u8> {
    let mut page = String::new();
    for (name, price) in items {
        let name = name.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        write!(page, "<tr><td>{name}</td><td>{price:.2}</td></tr>").unwrap();
    }
    page.into_bytes()
}

fn image(large: &[u8]) -> Vec<u8> {
    let grey = |at: usize| [0, 1, 128, 129].iter().map(|near| large[at + near] as u32).sum::<u32>() >> 2;
    (0..64 * 64).map(|i| grey((i >> 6) * 256 + (i & 63) * 2) as u8).collect()
}

fn work(message: &str) -> String {
    let fields: Vec<_> = message.split(' ').collect();
    let items: Vec<_> = (0..100).map(|i| (format!("Item <{i}> & more"), 3.5 + i as f64)).collect();
    let large = template(&items).repeat(4);
    let mut made = Vec::new();
    for _ in 0..fields[1].parse().unwrap() {
        made = if fields[0] == "image" { image(&large) } else { template(&items) };
    }
    made.iter().fold(0u32, |sum, &b| sum.wrapping_mul(31).wrapping_add(b as u32)).to_string()
}

#[cfg(not(target_arch = "wasm32"))]
fn main() {
    for line in std::io::stdin().lines() {
        println!("{}", work(&line.unwrap()));
    }
}

#[cfg(target_arch = "wasm32")]
#[no_mangle]
unsafe extern "C" fn handle() -> i64 {
    #[link(wasm_import_module = "guesthand_v1")]
    extern "C" {
        fn payload_read(dst: *mut u8, len: usize, offset: usize) -> usize;
        fn result_write(ptr: *const u8, len: usize) -> i32;
    }
    let mut payload = [0; 64];
    let size = payload_read(payload.as_mut_ptr(), payload.len(), 0);
    let result = work(&String::from_utf8_lossy(&payload[..size]));
    result_write(result.as_ptr(), result.len()).into()
}
