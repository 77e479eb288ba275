package instances_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// These handlers run their payload as code. The result begins with the number of the instance's messages.
const (
	javaScript = `const { sql } = guesthand;
const note = (text) => void sql("INSERT INTO notes VALUES ('" + text + "')");
const sleep = (ms) => new Promise((wake) => setTimeout(wake, ms));
let runs = 0, go;
export default async (m) => ++runs + " " + await eval("(async () => {" + m.text + "})()");`

	python = `import asyncio, atexit, guesthand, signal, threading, time
from concurrent.futures import ThreadPoolExecutor
executor, runs, go = ThreadPoolExecutor(1), 0, asyncio.Event()
executor.submit(int).result()
def note(text): guesthand.sql("INSERT INTO notes VALUES ($1)", text)
signal.signal(signal.SIGTERM, lambda *_: note("signal"))
async def after(wait, text):
    await wait
    note(text)
async def refused():
    await go.wait()
    try: guesthand.call("kv_get", target="key")
    except guesthand.HostError: return "caught"
async def fail(): raise ValueError("undone")
async def handle(m):
    global runs
    runs += 1
    exec("async def step(): " + m.text, globals())
    return f"{runs} {await step()}"`
)

const rulesConfig = `pool = %d
[handlers.app]
instances = %q
sql = { database = "main", transaction = %t }
send = ["q"]
tcp = { allow = ["*.example.test:1"] }
compile_time = "10m"
timeout = "5s"
start_timeout = "5m"
concurrency = 1
retry = { max_attempts = 1 }
`

// step is a message, a part of its result or error, the notes that follow, and a part of the log.
type step struct{ code, result, notes, log string }

type rules struct {
	*sitetest.Site
	db *pgtest.Server
}

func newRules(t *testing.T, instances string, transaction bool) rules {
	return newRulesWithPool(t, 1, instances, transaction)
}

func newRulesWithPool(t *testing.T, pool int, instances string, transaction bool) rules {
	t.Parallel()
	s, db := sitetest.NewDatabaseSite(t, "CREATE TABLE notes (text text UNIQUE)", fmt.Sprintf(rulesConfig, pool, instances, transaction))
	s.Put("app.wasm", guest.JavaScript("app.js", []byte(javaScript)))
	return rules{s, db}
}

func (r rules) notes() string {
	return strings.TrimSpace(r.db.Query("SELECT coalesce(string_agg(text, ' ' ORDER BY text), '') FROM notes"))
}

// play runs steps on one host, and checks the notes of its stop.
func (r rules) play(atStop string, steps ...step) {
	host := r.Start()
	r.AwaitLoaded("app")
	for _, s := range steps {
		if got := r.SendAndWait("app", s.code); !strings.Contains(got, s.result) {
			r.T.Fatalf("%s\ngives %q, want %q\n%s", s.code, got, s.result, host.Tail())
		}
		hosttest.Eventually(r.T, sitetest.Patience, "notes after "+s.code, func() bool { return len(r.notes()) >= len(s.notes) })
		if got := r.notes(); got != s.notes {
			r.T.Errorf("%s\nleaves the notes %q, want %q", s.code, got, s.notes)
		}
		host.WaitFor(s.log)
		r.db.Exec("DELETE FROM notes")
	}
	if host.Stop(); r.notes() != atStop {
		r.T.Errorf("the stop leaves the notes %q, want %q\n%s", r.notes(), atStop, host.Tail())
	}
}

func TestWorkerTransactions(t *testing.T) {
	const waiter = `globalThis.done = new Promise((wake) => go = wake).then(() => %s)`
	newRules(t, "worker", true).play("",
		step{code: fmt.Sprintf(waiter, `{ note("aside"); guesthand.send({queue: "q", job: "app", payload: "note('sent')"}) }`)},
		step{code: `note("own"); go(); await done; note("more"); throw Error("undone")`, result: "undone", notes: "aside sent"},
		step{code: `await Promise.all([sleep(30).then(() => note("straggler")), Promise.reject(Error("undone"))])`, result: "undone"},
		step{code: `await sleep(60); sql("SET application_name = 'kept'"); sql("BEGIN"); sql("SELECT 1")`, result: "5 "},
		step{code: `note(sql("SHOW application_name").rows[0].application_name); sql("COMMIT")`, result: "6 ", notes: "kept"},
		step{code: fmt.Sprintf(waiter, `note("same")`)},
		step{code: `note("same"); go(); return done.catch((e) => e.message)`, result: "lock timeout", notes: "same"},
		step{code: fmt.Sprintf(waiter, `note("intruder")`)},
		step{code: `sql("BEGIN"); note("own"); go(); await done.catch(() => {}); sql("COMMIT")`, result: "share a connection"},
		step{code: `sql("BEGIN"); note("open")`, result: "11 ", log: "a message has left a transaction open"},
		step{code: `return "new"`, result: "1 new"},
	)
}

func TestWorkerSessions(t *testing.T) {
	newRules(t, "worker", false).play("buffered",
		step{code: `setInterval(() => note("buffered"), 600e3); sql("SET application_name = 'kept'")`},
		step{code: `sql("SELECT pg_advisory_lock(7)"); return sql("SHOW application_name").rows[0].application_name`, result: "2 kept"},
		step{code: `return sql("SELECT pg_advisory_unlock(7) AS had").rows[0].had`, result: "3 true"},
		// The message comes again, although it has caught the error.
		step{code: `try { if (runs == 4) sql("SELECT pg_terminate_backend(pg_backend_pid())") } catch {}`, result: "5 "},
	)
}

func TestWorkerFailures(t *testing.T) {
	newRules(t, "worker", false).play("",
		step{code: `setTimeout(() => { throw Error("thrown") }, 20)`, result: "1 ", log: "in the background failed: thrown"},
		step{code: `sleep(20).then(() => { throw Error("rejected") })`, result: "2 ", log: "in the background failed: rejected"},
		step{code: `setTimeout(() => { throw Error("own") }, 1); await new Promise((wake) => go = wake); return "stale"`, result: "own"},
		step{code: `go(); await sleep(10); return "mine"`, result: "4 mine"},
		step{code: `setTimeout(() => { for (;;); }, 1)`, result: "5 ", log: "background work is slowed down"},
		step{code: `return "new"`, result: "1 new", log: "has not paused for 5s"},
		step{code: `await sleep(1e6)`, result: "deadline of 5s exceeded"},
		step{code: `setInterval(() => note("flushed"), 600e3); go = new Uint8Array(56 << 20); return "new"`,
			result: "1 new", notes: "flushed", log: "its memory has grown"},
	)
}

func TestWorkerInPython(t *testing.T) {
	r := newRules(t, "worker", true)
	r.Write("app.py", python)
	r.Must("build", "app.py", "-o", r.Plugin("app.wasm"))
	r.play("exit signal task timer",
		step{code: `asyncio.create_task(after(asyncio.sleep(0.05), "idle")); threading.Timer(0.05, note, ["thread"]).start()`,
			result: "1 ", notes: "idle thread"},
		step{code: `global task; task = asyncio.create_task(after(go.wait(), "aside"))`},
		step{code: `executor.submit(note, "own").result(); go.set(); await task; await fail()`, result: "undone", notes: "aside"},
		step{code: `await asyncio.gather(after(asyncio.sleep(0.03), "straggler"), fail())`, result: "undone"},
		step{code: `threading.Timer(0.2, note, ["late"]).start(); await fail()`, notes: "late", log: "goes on after the rollback"},
		step{code: `go.clear(); global task; task = asyncio.create_task(refused())`},
		step{code: `guesthand.call("run_strict"); go.set(); return await task`, result: "7 caught", log: "background work was refused"},
		step{code: `atexit.register(note, "exit"); threading.Timer(600, note, ["timer"]).start(); ` +
			`asyncio.create_task(after(asyncio.sleep(600), "task"))`, result: "8 "},
		step{code: `global timer; timer = threading.Timer(600, note, ["debounced"]); timer.start()`},
		step{code: `timer.cancel(); again = threading.Timer(0.01, note, ["debounced"]); again.start(); again.join(); await fail()`,
			result: "undone", notes: "debounced"},
	)
}

func TestWorkerUnderLambda(t *testing.T) {
	for file, source := range map[string]string{
		"app.js": `let runs = 0;
			setInterval(() => guesthand.sql("INSERT INTO notes VALUES ('" + runs + "')"), 600e3);
			export function handler(event, context, callback) { setTimeout(() => callback(null, { runs: ++runs }), 10); }`,
		"app.py": `import atexit, guesthand
runs = []
atexit.register(lambda: guesthand.sql("INSERT INTO notes VALUES ($1)", str(len(runs))))
def lambda_handler(event, context):
    runs.append(event)
    return {"runs": len(runs)}`,
	} {
		t.Run(file, func(t *testing.T) {
			r := newRules(t, "worker", true)
			r.Write(file, source)
			r.Must("build", file, "-o", r.Plugin("app.wasm"))
			r.play("2", step{code: "a", result: "1}"}, step{code: "b", result: "2}"})
		})
	}
}

func TestReuseSaysWhy(t *testing.T) {
	for _, transaction := range []bool{false, true} {
		t.Run(fmt.Sprint(transaction), func(t *testing.T) {
			newRules(t, "reuse", transaction).play("",
				step{code: `sql("SELECT pg_try_advisory_xact_lock(7)")`},
				step{code: `sql("DECLARE c CURSOR WITH HOLD FOR SELECT 1"); sql("CLOSE c")`},
				step{code: `sql("SELECT pg_advisory_lock(7)")`, result: "3 ", log: "in its session: SELECT pg_advisory_lock("},
				step{code: `return "b"`, result: "1 b"},
				step{code: `return "c"`, result: "2 c"},
			)
		})
	}
}

func TestWorkerCommands(t *testing.T) {
	r := newRules(t, "worker", true)
	r.Write("app.js", `guesthand.sql("INSERT INTO notes VALUES ('start')");
		await new Promise((wake) => setTimeout(wake, 5));
		process.on("SIGTERM", () => guesthand.sql("INSERT INTO notes VALUES ('stop')"));
		export default () => void guesthand.sql("INSERT INTO notes VALUES ('message')");`)
	r.Shell("mkdir plugins/payloads && echo {} >plugins/payloads/sample.json")
	r.Says("build app.js -o other.wasm", 1, `instances = "worker"`)
	r.Says("build app.js -o plugins/app.wasm", 0)
	r.Says("inspect plugins/app.wasm", 0, "instances  worker", "not tried")
	r.Says("check", 0)
	r.Says("test plugins/app.wasm", 0, "ok")
	r.Says("invoke plugins/app.wasm --payload {}", 0, "rolled back")
	if got := r.notes(); got != "" {
		t.Errorf("the trials have left the notes %q", got)
	}
	r.Says("invoke plugins/app.wasm --payload {} --commit", 0)
	if got := r.notes(); got != "message start stop" {
		t.Errorf("invoke --commit has left the notes %q", got)
	}

	r.Says("check", 1, "duplicate key", "tries again")
	r.Puppet("app")
	r.Says("check", 1, "needs a module in Go, JavaScript or Python")
	for _, key := range []string{"durable", "record"} {
		s := sitetest.New(t, sitetest.Embedded+"[handlers.app]\ninstances = 'worker'\n"+key+" = true")
		if out, stderr, status := s.Do("check"); status == 0 || !strings.Contains(out+stderr, `does not work with instances = "worker"`) {
			t.Errorf("check with %s: status %d, %s%s", key, status, out, stderr)
		}
	}
}
