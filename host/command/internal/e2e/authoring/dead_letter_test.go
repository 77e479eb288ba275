package authoring_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestClosingLetterRunsLocally(t *testing.T) {
	t.Parallel()
	shop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "euros") }))
	defer shop.Close()
	s := sitetest.New(t, "[admin]\nlisten = 'none'\n[brokers.b]\ndriver = 'embedded'\n[queues.default]\nbroker = 'b'\nretry = { max_attempts = 1 }\n"+
		"[handlers.job]\nstart_timeout = '5m'\n"+sitetest.Allowing(shop))
	script := `export default async function (m) {
		if (!m.endedCohort) return { n: m.json(), password: "LEAK" };
		const sum = [...guesthand.cohortMembers(m.endedCohort.id)].reduce((sum, member) => sum + JSON.parse(member.text).n, 0);
		throw new Error(sum + " " + await (await fetch("` + shop.URL + `/unit")).text());
	}`
	s.Write("job.js", script)
	s.Must("build", "job.js")
	s.Start()
	s.Must("deploy", "job.wasm")
	s.Write("lines.jsonl", "3\n4\n")
	id := strings.TrimSpace(s.Must("send", "default", "job", "--lines", "lines.jsonl", "--then", "job")) + ".end"
	hosttest.Eventually(t, sitetest.Patience, "the closing message is dead", func() bool { return len(s.Dead("default")) == 1 })

	s.Shell("guesthand dead show default " + id + " --json | guesthand invoke job.wasm --dead-letter - --save run.json | grep '7 euros'")
	s.Says("dead save default "+id+" letter.json", 0, "password", "before you commit")
	s.Says("dead save default "+id+" letter.json", sitetest.ExitUsage, "has letter.json already")
	s.Says("dead save default other other.json", sitetest.ExitNotFine, "no dead letter other")
	if entries := string(readIn(t, s, "payloads/expected.json")); strings.Contains(entries, "LEAK") {
		t.Errorf("a member's secret is saved:\n%s", entries)
	}
	s.Says("test job.wasm", sitetest.ExitNotFine, "FAIL  letter.json: retry, 7 euros", "FAIL  run.json: retry, 7 euros")

	s.Write("job.js", strings.Replace(script, "throw new Error", "return ", 1))
	s.Must("build", "job.js")
	shop.Close()
	s.Says("test job.wasm", sitetest.ExitNotFine, "FAIL  letter.json", "ok    run.json: success, 7 euros")
	s.Restless("the dead letter stays")
}

func TestEveryKindRunsLocally(t *testing.T) {
	t.Parallel()
	for file, script := range map[string]string{
		"h.js": `export default async function (m) {
			if (m.endedCohort) return [...guesthand.cohortMembers(m.endedCohort.id, { state: "dead" })].map((member) => member.error).join();
			const began = Date.now();
			await new Promise((done) => setTimeout(done, 72 * 3600e3));
			return Math.round((Date.now() - began) / 3600e3) + " " + await guesthand.awaitSignal("go", 3600e3);
		}`,
		"h.py": `
import time, guesthand
def handle(m):
    if m.ended_cohort:
        return ",".join(member.error for member in guesthand.cohort_members(m.ended_cohort["id"], state="dead"))
    began = time.time()
    time.sleep(72 * 3600)
    return f"{round((time.time() - began) / 3600)} {guesthand.await_signal('go', 3600)}"`,
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, "[handlers.h]\ndurable = true\nstart_timeout = '5m'\n")
			s.Write(file, script)
			s.Must("build", file)
			s.Says("invoke h.wasm", sitetest.ExitNotFine, "only a host receives signals", "72h0m0s")
			s.Says("invoke h.wasm --job other --signal go=yes", sitetest.ExitUsage, "durable = true")
			s.Says("invoke h.wasm --signal go=yes --save slept.txt", 0, "72 yes")
			s.Says(`invoke h.wasm --header Guesthand-Cohort-End={"id":"a"}`, sitetest.ExitNotFine, "only a host has cohorts")
			s.Write("payloads/closing.json", "")
			s.Write("payloads/expected.json", strings.Replace(string(readIn(t, s, "payloads/expected.json")), "{",
				`{"closing.json": {"members": [{"result": 7}, {"state": "dead", "error": "no row"}], "headers": {"a: é": "b\nc"}, "send": [], "result": "no row"},`, 1))
			s.Says("test h.wasm", 0, "ok    closing.json", "ok    slept.txt: success, 72 yes")
		})
	}
}
