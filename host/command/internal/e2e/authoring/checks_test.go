package authoring_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const oneQueue = "[admin]\nlisten = 'none'\n[brokers.b]\ndriver = 'embedded'\n[queues.default]\nbroker = 'b'\n" +
	"[handlers.job]\nstart_timeout = '5m'\nsend = ['default']\n"

// Each field of a sample can make a test fail.
func TestWrongExpectationsFail(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, oneQueue)
	s.Write("job.js", `export default async function (m) {
		if (m.text === "large") return guesthand.send({ queue: "default", job: "mail", payload: "x".repeat(100000) });
		if (m.text === "fails") {
			await guesthand.sendNow({ queue: "default", job: "now" });
			guesthand.send({ queue: "default", job: "dropped" });
			throw new Error("no luck");
		}
		guesthand.send({ queue: "default", job: "mail", payload: "hi", key: "k", delay: 90000, headers: { Shop: "a" } });
		guesthand.send({ queue: "default", job: "mail", payload: { n: 1 } });
		guesthand.kv.put("seen", "yes");
		return (await fetch("https://shop.example/orders", { method: "POST", body: "7" })).text();
	}`)
	s.Must("build", "job.js", "--no-start")
	s.Write("payloads/sends.txt", "sends")
	s.Write("payloads/fails.txt", "fails")
	const right = `{"sends.txt": {"outcome": "success", "result": "done",
		"send": [{"target": "default/"}, {"queue": "default", "job": "mail", "sent": "hi", "key": "k", "delay": "90s", "headers": {"Shop": "a"}}],
		"kv": [{"name": "kv_put", "target": "seen", "sent": "yes"}],
		"http": [{"method": "POST", "url": "/orders", "sent": "7", "body": "done"}]},
		"fails.txt": {"error": "no luck", "send": [{"name": "now"}]}}`
	s.Write("payloads/expected.json", right)
	s.Says("test job.wasm", 0, "ok    sends.txt", "ok    fails.txt")
	for _, tc := range []struct {
		from, to string
		status   int
		says     string
	}{
		{`{"target": "default/"}, `, ``, 1, `want no message default/mail {"n":1}`},
		{`{"target": "default/"}`, `{}, {"job": "third"}`, 1, "want a message */third"},
		{`"default/"`, `"other/"`, 1, "want no message"},
		{`"queue": "default"`, `"queue": "other"`, 1, "want no message"},
		{`"job": "mail"`, `"job": "mai"`, 1, "want no message"},
		{`"hi"`, `"ho"`, 1, "want no message"},
		{`"key": "k"`, `"key": ""`, 1, "want no message"},
		{`"90s"`, `"0s"`, 1, "want no message"},
		{`"Shop": "a"`, `"Shop": "b"`, 1, "want no message"},
		{`"sent": "hi"`, `"sent": "hi", "error": "too large"`, 1, "FAIL  sends.txt: retry"},
		{`[{"name": "now"}]`, `[]`, 1, "want no message default/now"},
		{`[{"name": "now"}]`, `[{"name": "now"}, {"name": "dropped"}]`, 1, "want a message */dropped"},
		{`"success"`, `"retry"`, 1, "want outcome retry"},
		{`"result": "done"`, `"result": "other"`, 1, "want result"},
		{`"no luck"`, `"luckless"`, 1, "want an error with"},
		{`"kv_put"`, `"kv_get"`, 1, "want no request kv_put"},
		{`"yes"`, `"no"`, 1, "want no request kv_put"},
		{`"POST"`, `"PUT"`, 1, "want no request POST"},
		{`"/orders"`, `"/other"`, 1, "want no request POST"},
		{`"7"`, `"8"`, 1, "want no request POST"},
		{`"90s"`, `"soon"`, 2, `the delay "soon" is not a duration`},
		{`"sent": "hi"`, `"body": "hi"`, 2, "write its payload as sent"},
		{`[{"name": "now"}]`, `null`, 2, "write [] to expect no calls"},
		{`"url": "/orders"`, `"url": "/other", "target": "/orders"`, 2, "target and url mean the same"},
		{`"result": "done"`, `"Result": "other", "result": "done"`, 2, `expected.json:1: "result" comes twice`},
		{`"fails.txt"`, `"sends.txt"`, 2, `"sends.txt" comes twice`},
	} {
		s.Write("payloads/expected.json", strings.Replace(right, tc.from, tc.to, 1))
		s.Says("test job.wasm", tc.status, tc.says)
	}
	if out := s.Must("invoke", "job.wasm", "--payload", "large"); len(out) > 2000 || !strings.Contains(out, "--json shows") {
		t.Errorf("invoke prints %d bytes, want only the beginning of the payload: %.2000s", len(out), out)
	}
}

// A handler that goes on without an installed package keeps running, and is a problem until the configuration accepts that.
func TestLackingPackageIsAProblem(t *testing.T) {
	t.Parallel()
	for script, files := range map[string]map[string]string{
		"job.py": {
			"packages/pdf/__init__.py": "from ._render import render", "packages/pdf/_render.cpython-313-x86_64-linux-gnu.so": "",
			"packages/quiet.py": "try:\n  import pdf\nexcept ImportError:\n  pass",
			"export.py":         "try:\n  import pdf\nexcept ImportError:\n  pdf = None",
			"job.py":            "import quiet\ndef handle(m):\n  import export\n  return 'with' if export.pdf else 'without'",
		},
		"job.js": {
			"node_modules/pdf/index.js": `module.exports = require("canvas2")`, "node_modules/canvas2/index.js": `require("./build/Release/draw")`,
			"node_modules/quiet/index.js": `try { require("pdf") } catch {}`,
			"export.js":                   `try { exports.pdf = require("pdf") } catch {}`,
			"job.js":                      `import "quiet"; export default async () => (await import("./export.js")).pdf ? "with" : "without"`,
		},
	} {
		s := sitetest.New(t, oneQueue)
		for name, text := range files {
			s.Write(name, text)
		}
		importer := strings.Replace(script, "job", "export", 1)
		problem := importer + " cannot import the installed package pdf"
		s.Says("build "+script+" -o plugins/job.wasm", 0, "obstacles", importer+": it cannot import pdf")
		s.Says("check", sitetest.ExitNotFine, problem)
		host := s.Start()
		if got := s.Must("send", "default", "job", "--wait"); got != "without" {
			t.Errorf("%s returns %q, want without", script, got)
		}
		s.Says("status", sitetest.ExitNotFine, problem)
		host.Stop()
		s.Write("config.toml", oneQueue+"optional_packages = ['pdf']\n")
		s.Must("check")
		s.Start()
		s.AwaitLoaded("job")
		s.Says("status", 0, "no problems")
	}
}

func TestReplayKeepsTheTimeOfTheSend(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, oneQueue)
	s.Write("job.js", `export default (m) => { throw guesthand.permanent(m.enqueuedAt.toISOString()) }`)
	s.Must("build", "job.js", "--no-start", "-o", "plugins/job.wasm")
	s.Start()
	id := s.SendTo("default", "job", "")
	hosttest.Eventually(t, sitetest.Patience, "the dead letter", func() bool { return len(s.Dead("default")) == 1 })
	s.Must("dead", "replay", "default", "--all")
	hosttest.Eventually(t, sitetest.Patience, "the second run", func() bool { return len(s.Runs("--id", id)) == 2 })
	if runs := s.Runs("--id", id); runs[0].Error != runs[1].Error || runs[0].Error == "" {
		t.Errorf("the runs see the times %q and %q, want the same", runs[0].Error, runs[1].Error)
	}
}
