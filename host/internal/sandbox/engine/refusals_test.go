package engine_test

import (
	"slices"
	"strings"
	"testing"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/health"
)

func TestOutcomeAfterARefusal(t *testing.T) {
	script := sdk.JavaScript("h.js", []byte(`
		const steps = {
			strict: () => guesthand.call("run_strict"),
			address: () => fetch("http://other.test/"),
			grant: () => guesthand.send({ queue: "other", job: "j" }),
			limit: () => [1, 2].forEach(() => guesthand.send({ queue: "q", job: "j" })),
			memory: () => new ArrayBuffer(200 << 20),
			fatal: () => guesthand.call("run_refused", { target: "fatal", body: "lost " + guesthand.secret("S") }),
			chatter: () => console.log("x".repeat(300_000)),
		};
		export default async (m) => {
			for (const word of m.text.split(" ")) {
				if (word === "throw") throw new Error("gave up");
				try { await steps[word](); } catch {}
			}
		}`))
	_, client := loopbackClient(t, nil)
	m := started(t, cachingEngine(t, engine.Options{}), script, engine.Config{
		HTTP: client, Send: []string{"q"}, Sends: 1, Secrets: map[string]string{"S": "marker-secret"}})
	for _, tc := range []struct{ steps, outcome, says string }{
		{"strict address", "success", "http.allow"},
		{"strict grant", "permanent", `send does not list "other"`},
		{"strict grant throw", "retry", `send does not list "other"`},
		{"strict address limit address", "permanent", "send_max = 1"},
		{"limit strict", "permanent", "send_max = 1"},
		{"strict limit throw", "permanent", "send_max = 1"},
		{"strict memory", "permanent", "(memory)"},
		{"limit", "success", "send_max = 1"},
		{"chatter limit", "success", "send_max = 1"},
		{"limit throw", "retry", "gave up"},
		{"fatal", "permanent", "lost [secret.S]"},
	} {
		r, log := logged(m, tc.steps)
		_, warning, _ := strings.Cut(log, "level=WARN")
		if said := r.End.Text + warning; r.End.Word() != tc.outcome || !strings.Contains(said, tc.says) {
			t.Errorf("%s: %s with %q, want %s with %q", tc.steps, r.End.Word(), said, tc.outcome, tc.says)
		}
	}
	got := slices.DeleteFunc(m.Troubles(), func(t health.Trouble) bool { return t.Starting })
	if len(got) != 2 || got[0].Count != 1 || got[1].Count != 2 {
		t.Errorf("Troubles() = %+v, want one run with an address and two with a limit", got)
	}
}
