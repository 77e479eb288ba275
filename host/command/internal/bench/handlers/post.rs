//! post.wat in Rust: it posts its payload to the URL in its configuration. `make bench` builds it.

#[path = "../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|m| -> guesthand::Result {
        let url = guesthand::config("url").unwrap_or_default();
        let request = guesthand::Request { method: "POST", url: &url, body: &m.payload(), ..Default::default() };
        guesthand::fetch(&request)?.check()?;
        Ok(())
    })
}
