//! The requests of ../order in Rust.

#[path = "../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use guesthand::{config, fetch, Message, Request};
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::time::SystemTime;

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(on_message)
}

fn on_message(m: &Message) -> guesthand::Result {
    let shop = config("shop").ok_or("config.shop is not set")?;
    let order = String::from_utf8_lossy(&m.payload()).into_owned();
    for step in ["charge", "reserve", "pack", "label", "mail"] {
        let dice = RandomState::new().build_hasher().finish();
        let body = format!("{order} at {:?} {dice}", SystemTime::now());
        fetch(&Request {
            method: "POST",
            url: &format!("{shop}/{step}"),
            headers: &[],
            body: body.as_bytes(),
        })?
        .check()?;
    }
    Ok(())
}
