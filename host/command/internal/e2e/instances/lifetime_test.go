package instances_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// The hooks pause for longer than a round of the stop waits. The heartbeats would get the instance lost if the stop waited
// for them.
func TestWorkerHooksFinish(t *testing.T) {
	for file, source := range map[string]string{
		"app.js": `const note = (text) => guesthand.sql("INSERT INTO notes VALUES ($1)", [text]);
			const sleep = (ms) => new Promise((wake) => setTimeout(wake, ms));
			let wake;
			setInterval(() => wake?.(), 400);
			process.on("SIGTERM", async () => {
				for (const _ of [1, 2, 3]) await new Promise((given) => wake = given);
				note("a");
			});
			process.on("beforeExit", () => void sleep(400).then(() => sleep(400)).then(() => note("b")));
			process.on("exit", () => { note("c"); setTimeout(() => note("never"), 60e3); });
			export default () => "done";`,
		"app.py": `import asyncio, atexit, guesthand, signal, threading, time
from concurrent.futures import ThreadPoolExecutor
def note(text):
    time.sleep(0.4)
    time.sleep(0.4)
    guesthand.sql("INSERT INTO notes VALUES ($1)", text)
def beat():
    while True: time.sleep(0.4)
async def later():
    await asyncio.sleep(0.8)
    note("c")
stopping, executor = threading.Event(), ThreadPoolExecutor(1)
executor.submit(int).result()
threading.Thread(target=beat, daemon=True).start()
threading.Thread(target=lambda: stopping.wait() and note("a")).start()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
atexit.register(lambda: threading.Thread(target=note, args=["b"]).start())
async def handle(m):
    loop = asyncio.get_running_loop()
    atexit.register(lambda: loop.create_task(later()))
    return "done"`,
	} {
		t.Run(file, func(t *testing.T) {
			r := newRules(t, "worker", false)
			r.Write(file, source)
			r.Must("build", file, "--no-start", "-o", r.Plugin("app.wasm"))
			host := r.Start()
			r.AwaitLoaded("app")
			if got := r.SendAndWait("app", "x"); !strings.Contains(got, "done") {
				t.Fatalf("the message gives %q, want done\n%s", got, host.Tail())
			}
			host.Stop()
			warnings := host.Find(5, "was lost", "was dropped")
			if got := r.notes(); got != "a b c" || len(warnings) != strings.Count(source, "never") {
				t.Errorf("the stop leaves the notes %q and the warnings %q, want a b c, and a warning only for a late timer\n%s",
					got, warnings, host.Tail())
			}
		})
	}
}

const leakConfig = `[admin]
listen = "none"
[queues.q]
broker = "b"
[handlers.app]
instances = %q
folders = { read = ["in"] }
tcp = { allow = [%q], allow_private = ["127.0.0.1"], connections = 8 }
memory = "48MiB"
compile_time = "10m"
start_timeout = "5m"
timeout = "2m"
concurrency = 1
retry = { max_attempts = 1 }
`

// The payload says what to leak and how much. The handler catches the error of a limit, and counts its instance's runs.
const leakSource = `import { openSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
const kept = [];
const leaks = {
	folder: () => openSync("/in/table", "r"),
	open: () => openSync("/tmp/file", "w"),
	entry: () => writeFileSync("/tmp/" + kept.length, ""),
	memory: () => new Uint8Array(1 << 20),
	tcp: () => new Promise((done, fail) => connect(%d, "127.0.0.1", done).on("error", fail)),
};
let runs = 0;
export default async (m) => {
	const [what, count] = m.text.split(" ");
	runs++;
	try {
		for (let i = 0; i < count; i++) kept.push(await leaks[what]());
	} catch {
		return "refused in run " + runs;
	}
	return "done in run " + runs;
};`

func TestInstanceAtALimitIsReplaced(t *testing.T) {
	for instances, limits := range map[string]map[string]int{
		"worker": {"folder": 256, "open": 1024, "entry": 10_000, "memory": 44, "tcp": 8},
		"reuse":  {"folder": 256},
	} {
		t.Run(instances, func(t *testing.T) {
			t.Parallel()
			server, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts the connections
			if err != nil {
				t.Fatal(err)
			}
			defer server.Close()
			s := sitetest.New(t, sitetest.Embedded+fmt.Sprintf(leakConfig, instances, server.Addr()))
			s.Shell("mkdir in && echo 1 >in/table")
			s.Write("app.js", fmt.Sprintf(leakSource, server.Addr().(*net.TCPAddr).Port))
			s.Must("build", "app.js", "--no-start", "-o", s.Plugin("app.wasm"))
			host := s.Start()
			s.AwaitLoaded("app")
			for what, limit := range limits {
				for _, step := range []struct {
					eighths int
					want    string
				}{
					{3, "done in run 1"}, {3, "done in run 2"}, // a third such message would meet the limit
					{3, "done in run 1"}, {6, "done in run 1"}, // the second meets it, and runs again
					{10, "refused in run 1"}, // a new instance does not help
				} {
					payload := fmt.Sprint(what, " ", limit*step.eighths/8)
					if got := s.SendAndWait("app", payload); !strings.Contains(got, step.want) {
						t.Fatalf("%s gives %q, want %q\n%s", payload, got, step.want, host.Tail())
					}
				}
			}
		})
	}
}

func TestNothingCatchesAFinalExit(t *testing.T) {
	for instances, event := range map[string]string{"worker": "SIGTERM", "fresh": "beforeExit"} {
		t.Run(instances, func(t *testing.T) {
			r := newRules(t, instances, false)
			r.Write("app.js", `const note = (text) => guesthand.sql("INSERT INTO notes VALUES ($1)", [String(text)]);
				const sleep = () => new Promise((wake) => setTimeout(wake, 1));
				async function close() {
					try { await sleep(); note("closed"); process.exit(0); } catch { note("catch"); } finally { note("finally"); }
				}
				process.on("`+event+`", async () => {
					try { await close().finally(() => note(".finally")).catch(note.bind(null, "bound")).catch(note); } catch { note("outer"); }
					note("after");
				});
				process.on("exit", () => { try { note("exit"); process.exit(); } catch { note("at once"); } });
				export default () => { try { process.exit(0); } catch { return "done"; } };`)
			r.Must("build", "app.js", "--no-start", "-o", r.Plugin("app.wasm"))
			host := r.Start()
			r.AwaitLoaded("app")
			if got := r.SendAndWait("app", "x"); !strings.Contains(got, "done") {
				t.Fatalf("the message gives %q, want done\n%s", got, host.Tail())
			}
			host.Stop()
			if got, lines := r.notes(), host.Find(5, "process.exit", "was dropped"); got != "closed exit" || len(lines) > 0 {
				t.Errorf("the hooks have noted %q, want closed exit; the log has %q", got, lines)
			}
		})
	}
}
