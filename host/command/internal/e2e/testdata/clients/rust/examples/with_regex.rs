#[path = "../../../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use std::sync::LazyLock;

static NAME: LazyLock<regex::Regex> = LazyLock::new(|| regex::Regex::new(r"^\w+$").unwrap());

#[no_mangle]
pub extern "C" fn _initialize() {
    guesthand::start(|| -> guesthand::Result {
        LazyLock::force(&NAME);
        Ok(())
    })
}

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|m| -> guesthand::Result {
        let name = String::from_utf8(m.payload())?;
        m.write(NAME.is_match(&name).to_string().as_bytes())?;
        Ok(())
    })
}
