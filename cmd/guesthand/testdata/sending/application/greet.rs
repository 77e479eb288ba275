#[cfg(target_family = "wasm")]
#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|message| -> guesthand::Result {
        message.write(b"Hello, ")?;
        message.write(&message.payload())?;
        Ok(())
    })
}

#[test]
fn greets() {
    let run = guesthand::testing::run("greet.wasm", "\"Adé\" <3\n".as_bytes(), &[]).unwrap();
    assert_eq!((run.outcome.as_str(), run.text.as_str()), ("success", "Hello, \"Adé\" <3\n"));
    assert!(guesthand::testing::run("missing.wasm", b"", &[]).is_err());
}
