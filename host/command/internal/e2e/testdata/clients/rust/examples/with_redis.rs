#[path = "../../../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use std::sync::LazyLock;

static CLIENT: LazyLock<redis::Client> = LazyLock::new(|| redis::Client::open("redis://127.0.0.1").unwrap());

#[no_mangle]
pub extern "C" fn _initialize() {
    guesthand::start(|| -> guesthand::Result {
        LazyLock::force(&CLIENT);
        Ok(())
    })
}

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|m| -> guesthand::Result {
        let name = String::from_utf8(m.payload())?;
        m.write(&redis::cmd("SET").arg("name").arg(name).get_packed_command())?;
        Ok(())
    })
}
