#[path = "../../../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use std::sync::LazyLock;

static ORDER: LazyLock<jsonschema::Validator> =
    LazyLock::new(|| jsonschema::validator_for(&serde_json::json!({"properties": {"name": {"type": "string"}}})).unwrap());

#[no_mangle]
pub extern "C" fn _initialize() {
    guesthand::start(|| -> guesthand::Result {
        LazyLock::force(&ORDER);
        Ok(())
    })
}

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|m| -> guesthand::Result {
        let name = String::from_utf8(m.payload())?;
        m.write(ORDER.is_valid(&serde_json::json!({"name": name})).to_string().as_bytes())?;
        Ok(())
    })
}
