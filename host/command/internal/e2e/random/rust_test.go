package random_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

const rustHandler = `mod guesthand;
use std::collections::{hash_map::RandomState, HashMap};
use std::hash::{BuildHasher, Hasher};

#[link(wasm_import_module = "wasi_snapshot_preview1")]
extern "C" {
    fn random_get(to: *mut u8, size: usize) -> i32;
}

static mut RATES: Option<HashMap<&str, u32>> = None;
static mut KEY: [u8; 16] = [0; 16];

fn prepare() -> guesthand::Result {
    unsafe { RATES = Some(HashMap::from([("DE", 19)])) };
    match guesthand::config("case").as_deref() {
        Some("key") => drop(unsafe { random_get(KEY.as_mut_ptr(), 16) }),
        Some("clock") => drop(std::time::SystemTime::now()),
        _ => (),
    }
    Ok(())
}

#[no_mangle]
pub extern "C" fn _initialize() {
    guesthand::start(prepare)
}

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|m| {
        let rate = unsafe { RATES.as_ref().unwrap()["DE"] };
        m.write(format!("{} {}", rate, RandomState::new().build_hasher().finish()).as_bytes())
    })
}
`

// A hash table costs no image, and later ones get new keys. For what does cost it, each command names the code and a remedy.
func TestStartInRust(t *testing.T) {
	if sitetest.RustForWASI(t, "/usr/bin/rustc")+sitetest.RustForWASI(t, "rustc") == "" {
		t.Skip("no rustc with a target and a linker for wasip1 is here")
	}
	const config = sitetest.TCPQueue + `
[handlers.job]
config = { case = "key" }
[handlers.clock]
config = { case = "clock" }
[handlers.allowed]
config = { case = "key" }
random_at_start = ["handler::prepare"]
[handlers.unnamed]
config = { case = "key" }
random_at_start = ["unnamed"]
[handlers.reused]
config = { case = "key" }
instances = "reuse"
`
	s := sitetest.New(t, config)
	s.Must("new", "job", "--lang", "rust")
	s.Write("job/handler.rs", rustHandler)
	says := func(command []string, parts ...string) {
		t.Helper()
		stdout, stderr, status := s.Do(command...)
		for _, part := range append(parts, "every message", `instances = "reuse"`) {
			if status != 0 || !strings.Contains(stdout+stderr, part) {
				t.Errorf("%s: status %d, want 0 and %q:\n%s%s", command, status, part, stdout, stderr)
			}
		}
	}
	const remedy = `random_at_start = ["handler::prepare"]`
	says([]string{"build", "job", "-c", "config.toml"}, remedy)
	s.Write("plain/payloads/a.txt", "a")
	s.Write("plain/job.wasm", string(readFile(t, s.Dir+"/job/job.wasm")))
	says([]string{"test", "plain/job.wasm"}, remedy)
	for _, job := range []string{"tables", "clock", "allowed", "unnamed", "reused"} {
		s.Put(job+".wasm", readFile(t, s.Dir+"/job/job.wasm"))
	}
	says([]string{"check"}, "reads the clock while starting in handler::prepare")
	host := s.Start()
	says([]string{"deploy", "job/job.wasm"}, remedy)
	for _, job := range []string{"tables", "allowed", "unnamed", "reused"} {
		s.AwaitLoaded(job)
		first, second := s.SendAndWait(job, ""), s.SendAndWait(job, "")
		if why := s.Handler(job).NoImage; why != "" || !strings.HasPrefix(first, "19 ") || (first == second) != (job == "unnamed") {
			t.Errorf("%s: the results are %q and %q, and it has no image because %q", job, first, second, why)
		}
	}
	host.Stop()
}
