#[path = "../../../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use std::sync::LazyLock;

static SUBSCRIBER: LazyLock<()> = LazyLock::new(|| tracing_subscriber::fmt().init());

#[no_mangle]
pub extern "C" fn _initialize() {
    guesthand::start(|| -> guesthand::Result {
        LazyLock::force(&SUBSCRIBER);
        Ok(())
    })
}

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|m| -> guesthand::Result {
        let name = String::from_utf8(m.payload())?;
        tracing::info!(name, "order");
        Ok(())
    })
}
