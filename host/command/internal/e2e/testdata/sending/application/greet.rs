#[cfg(target_family = "wasm")]
#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|message| -> guesthand::Result {
        message.write(b"Hello, ")?;
        message.write(&message.payload())?;
        if message.header("split").is_some() {
            split()?;
        }
        Ok(())
    })
}

#[cfg(target_family = "wasm")]
fn split() -> guesthand::Result {
    use guesthand::*;
    let job = |job| Outgoing { queue: "q", job, ..Outgoing::default() };
    let cohort = open_cohort(&Cohort { then: job("report"), ..Cohort::default() })?;
    send(&Outgoing { payload: &[0xff, 1], headers: &[member_of(&cohort), Priority::Low.header()], ..job("import") })?;
    send_now(&[job("notice")])?;
    progress(Some(0.5), "half")?;
    Err(delay("", std::time::Duration::from_secs(2)))?
}

#[test]
fn greets() {
    let run = guesthand::testing::run("greet.wasm", "\"Adé\" <3\n".as_bytes(), &[]).unwrap();
    assert_eq!((run.outcome.as_str(), run.text.as_str()), ("success", "Hello, \"Adé\" <3\n"));
    assert!(guesthand::testing::run("missing.wasm", b"", &[]).is_err());

    let run = guesthand::testing::run("greet.wasm", b"", &["--header=split=yes", "--config=sending.toml"]).unwrap();
    assert_eq!((run.outcome.as_str(), run.delay().as_secs()), ("delay", 2));
    let sends = run.sends();
    let jobs: Vec<_> = sends.iter().map(|s| (s.job.as_str(), s.at_once)).collect();
    assert_eq!(jobs, [("report", false), ("import", false), ("notice", true)]);
    assert_eq!(sends[1].payload, [0xff, 1]);
    assert!(sends[1].has(guesthand::Priority::Low.header()) && !sends[2].has(guesthand::Priority::Low.header()));
}
