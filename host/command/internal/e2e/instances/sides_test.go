package instances_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// These tests are about what belongs to a message, and what to background work.

// withDrivers lets the steps use real clients.
func withDrivers(t *testing.T, transaction bool) rules {
	packages := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_SQL_NPM"), "node_modules")
	r := newRulesWithPool(t, 3, "worker", transaction)
	if err := os.Symlink(packages, filepath.Join(r.Dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	r.Write("app.js", `import pg from "pg";
		import postgres from "postgres";
		import postgres3 from "postgres3";
		const url = "postgres://app@main/app";
		Object.assign(globalThis, {
			pool: new pg.Pool({ connectionString: url, max: 1 }), client: new pg.Client(url),
			batched: postgres(url, { max: 1 }), batched3: postgres3(url, { max: 1 }),
			insert: (text) => "INSERT INTO notes VALUES ('" + text + "')",
			later: (work) => void (globalThis.done = new Promise((wake) => globalThis.go = wake).then(work)),
		});
		await client.connect();
		export default (m) => (0, eval)("(async () => {" + m.text + "})()");`)
	r.Must("build", "app.js", "-o", r.Plugin("app.wasm"))
	return r
}

func TestWorkerForgetsCommit(t *testing.T) {
	newRules(t, "worker", false).play("",
		step{code: `sql("BEGIN"); note("slow")`, result: "1 ", log: "not committed before the end of its message"},
		step{code: `sql("COMMIT")`, result: "2 ", notes: "slow"},
		step{code: `sql("BEGIN"); note("half"); setTimeout(() => sql("COMMIT"), 50); throw Error("undone")`, result: "undone"},
		step{code: `sql("BEGIN"); note("whole"); sql("COMMIT")`, result: "1 ", notes: "whole", log: "has left a transaction open"},
	)
}

func TestWorkerBlocksItself(t *testing.T) {
	withDrivers(t, false).play("",
		step{code: `await pool.query("SET lock_timeout = '9s'"); await client.query("BEGIN;" + insert("same"));
			const other = await pool.connect(), error = await other.query(insert("same")).catch((e) => e.code);
			await client.query("COMMIT");
			return error + " " + (await other.query("SHOW lock_timeout")).rows[0].lock_timeout`, result: "55P03 9s", notes: "same"},
	)
}

func TestWorkerQueuedQueries(t *testing.T) {
	var steps []step
	for _, query := range []string{"pool.query", "client.query", "batched.unsafe", "batched3.unsafe"} {
		aside := step{code: `later(() => ` + query + `(insert("aside")))`}
		own := query + `(insert("own"))`
		steps = append(steps,
			aside, step{code: `go(); await null; await ` + own + `; await done; throw Error("undone")`, result: "undone", notes: "aside"},
			aside, step{code: `go(); await ` + own + `; await done; throw Error("undone")`, result: "undone", notes: "aside"})
	}
	withDrivers(t, true).play("", append(steps,
		step{code: `later(() => client.query("BEGIN;" + insert("same")).then(() => later(() => client.query("COMMIT"))))`},
		step{code: `go(); await done; const error = await pool.query(insert("same")).catch((e) => e.code); go(); await done; return error`,
			result: "55P03", notes: "same"},
	)...)
}

func TestWorkerAfterRollback(t *testing.T) {
	newRules(t, "worker", true).play("",
		step{code: `await Promise.all([sleep(2050).then(() => note("branch")), Promise.reject(Error("undone"))])`, result: "undone"},
		step{code: `setTimeout(() => note("flushed"), 2050); throw Error("undone")`, notes: "flushed", log: "goes on after the rollback"},
		step{code: `let timer; go = (ms) => { clearTimeout(timer); timer = setTimeout(() => note("debounced"), ms) }; go(600e3)`},
		step{code: `go(10); await sleep(50); throw Error("undone")`, result: "undone", notes: "debounced"},
	)
}

func TestWorkerRefusals(t *testing.T) {
	const (
		strict  = `guesthand.call("run_strict"); `
		request = `fetch("http://127.0.0.1:1").catch(() => "caught")`
	)
	newRules(t, "worker", false).play("",
		step{code: `setTimeout(() => ` + request + `, 20)`, log: "background work was refused"},
		step{code: `globalThis.done = new Promise((wake) => go = wake).then(() => ` + request + `)`},
		step{code: strict + `go(); return done`, result: "3 caught"},
		step{code: strict + `return ` + request, result: "went on after a refusal"},
	)
}

func TestWorkerInGo(t *testing.T) {
	r := newRules(t, "worker", false)
	config, err := os.ReadFile(filepath.Join(r.Dir, "config.toml"))
	if err != nil {
		t.Fatal(err)
	}
	allow := "allow = ["
	for port := range 300 {
		allow += fmt.Sprintf(`"localhost:%d", `, port+1)
	}
	r.Write("config.toml", strings.Replace(string(config), "allow = [", allow, 1))
	r.Put("app.wasm", sitetest.BuildGoHandler(t, "../worker/go/rules"))
	r.play("",
		step{code: "look up", result: "has them all"},
		step{code: "count", result: "few goroutines: true"},
		step{code: "strict", result: "refused: true", log: "background work was refused"},
		step{code: "BEGIN; INSERT INTO notes VALUES ('open')", log: "not committed before the end of its message"},
	)
}
