//! A handler that uses each part of the test kit. A payload is a verb and its argument.

mod guesthand;

use guesthand::*;
use std::time::Duration;

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    run(on_message)
}

fn on_message(m: &Message) -> Result {
    if let Some(cohort) = m.ended_cohort() {
        m.write(format!("{} dead of {}:", cohort.dead, cohort.total).as_bytes())?;
        for member in cohort_members(&cohort.id, "succeeded") {
            m.write(&member?.result)?;
        }
        return Ok(());
    }
    let text: String = m.parse()?;
    match text.split_once(' ').unwrap_or_default() {
        ("post", url) => {
            let response = fetch(&Request { method: "POST", url, headers: &[("Authorization", "key")], body: b"{\"n\": 1.0}" })?;
            response.check()?;
            m.write(&response.body())?;
        }
        ("get", key) => m.write(&kv_get(key)?.unwrap_or_default())?,
        ("once", key) => m.write(kv_create(key, b"done", Duration::ZERO)?.to_string().as_bytes())?,
        ("await", name) => m.write(&await_signal(name, Duration::from_secs(1))?.ok_or("no signal")?)?,
        ("send", jobs) => {
            for job in jobs.split(' ') {
                send(&Outgoing { queue: "q", job, payload: b"[1]", delay: Duration::from_secs(90), ..Outgoing::default() })?;
            }
        }
        ("members", id) => m.write(&cohort_members(id, "").next().ok_or("none")??.result)?,
        _ => m.write(&[price(text.len())])?,
    }
    Ok(())
}

fn price(article: usize) -> u8 {
    b"123"[article]
}

#[cfg(test)]
mod tests {
    use super::guesthand::testing::*;
    use super::guesthand::{fetch, fetch_stream, start_fetch, Answer, Message, Request, Result};
    use super::on_message;
    use std::cell::RefCell;

    fn with(payload: &str) -> Setup<'_> {
        Setup { payload: payload.as_bytes(), ..Setup::default() }
    }

    #[test]
    fn samples() {
        check_samples(on_message, "payloads", &Setup::default());
    }

    #[test]
    fn mock_gets_requests_and_redirects() {
        let url = std::env::var("LISTENER").unwrap();
        let seen = RefCell::new(Vec::new());
        let server = |r: &Request| {
            seen.borrow_mut().push(format!("{} {} {} {}", r.method, r.url.replace(&url, ""), r.headers.len(), r.body.len()));
            match r.url.rsplit('/').next().unwrap() {
                "first" => Reply::new(307, "").header("Location", "../second"),
                "second" => Reply::new(303, "").header("Location", "https://other.invalid/third"),
                _ => Reply::new(200, "7"),
            }
        };
        let run = run_native(on_message, &Setup { server: Some(&server), ..with(&format!("post {url}/a/first")) });
        assert_eq!(run.text, "7", "{}", run.error);
        assert_eq!(seen.take(), ["POST /a/first 1 10", "POST /second 1 10", "GET https://other.invalid/third 0 0"]);
    }

    #[test]
    fn request_without_a_mock_is_refused() {
        let url = std::env::var("LISTENER").unwrap();
        let run = run_native(on_message, &with(&format!("post {url}/a")));
        assert!(run.error.contains("not granted") && run.error.contains("list http in expected.json"), "{}", run.error);
        assert_eq!(fetch(&Request { url: &url, ..Request::default() }).err().unwrap().answer(), Some(Answer::NotGranted));
    }

    #[test]
    fn responses_stay_apart() {
        fn handler(m: &Message) -> Result {
            let request = |body| Request { method: "PUT", url: "https://a.invalid", body, ..Request::default() };
            let (first, second) = (start_fetch(&request(b"1"))?, start_fetch(&request(b"22"))?);
            let (second, first) = (second.wait()?, first.wait()?);
            let (third, _) = fetch_stream(&request(b""), &[], Some(&mut &vec![0; 600_000][..]))?;
            Ok(m.write(&[first.body(), second.body(), third.body()].join(&b' '))?)
        }
        let run = run_native(handler, &Setup { server: Some(&|r| Reply::new(200, r.body.len().to_string())), ..Setup::default() });
        assert_eq!(run.text, "1 2 600000", "{}", run.error);
    }

    #[test]
    #[should_panic(expected = "the mock objects")]
    fn panic_of_a_mock_fails_the_test() {
        run_native(on_message, &Setup { server: Some(&|_| panic!("the mock objects")), ..with("post https://a.invalid") });
    }

    #[test]
    fn values_and_signals() {
        let large = [b'x'; 1000];
        assert_eq!(run_native(on_message, &Setup { values: &[("k", &large)], ..with("get k") }).result, large);
        assert_eq!(run_native(on_message, &Setup { values: &[("k", b"")], ..with("once k") }).text, "false");
        assert_eq!(run_native(on_message, &with("once k")).values["k"], b"done");
        assert_eq!(run_native(on_message, &Setup { signals: &[("paid", b"yes")], ..with("await paid") }).text, "yes");
        assert_eq!(run_native(on_message, &with("await paid")).error, "no signal");
    }

    #[test]
    fn closing_job() {
        let members = [Member { result: b"\xff\"", ..Member::default() }, Member { state: "dead", result: b"no", ..Member::default() }];
        assert_eq!(run_native(on_message, &Setup { members: Some(&members), ..Setup::default() }).result, b"1 dead of 2:\xff\"");
        let member = Setup { headers: &[("Guesthand-Cohort", "own")], ..with("members other") };
        assert!(run_native(on_message, &member).error.contains("give the cohort's members"));
        assert!(run_native(on_message, &Setup { members: Some(&members), ..member }).error.contains("not granted"));
    }

    #[test]
    fn samples_that_fail() {
        let folder = std::path::Path::new("failing");
        std::fs::create_dir(folder).unwrap();
        for (payload, entry, want) in [
            ("x", r#"{"result": 1}"#, "result `1`, not `2`"),
            ("x", r#"{"error": "late"}"#, r#"an error with "late""#),
            ("x", r#"{"http": [{"url": "/a"}]}"#, r#"a request {"url": "/a"}"#),
            ("post https://a.invalid", r#"{"http": [{"sent": {"n": 2}}]}"#, "no request POST https://a.invalid"),
            ("send a", r#"{"send": [{"delay": "2m"}]}"#, "no message q/a [1]"),
            ("send a", r#"{"send": [{}, {"job": "b"}]}"#, r#"a message {"job": "b"}"#),
            ("x", r#"{"sql": []}"#, "expected.json: m: sql: the test kit does not know"),
            ("x", r#"{"result": 1, "result": 2}"#, "comes twice"),
            ("x", "{\n,}", "line 2 is not JSON"),
        ] {
            std::fs::write(folder.join("m"), payload).unwrap();
            std::fs::write(folder.join("expected.json"), format!("\u{feff}{{\"m\": {entry}}}\r\n")).unwrap();
            let got = run_sample(on_message, folder.join("m"), &Setup::default()).map_or_else(|e| e.to_string(), |run| run.mismatch);
            assert!(got.contains(want), "{entry}: got {got:?}, want {want:?}");
        }
    }
}
