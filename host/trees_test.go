package host_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// treeScript runs its payload. A closing message does nothing.
const treeScript = `export default function (m) {
	if (m.endedCohort) return "closed";
	const send = (payload, more) => guesthand.send({ queue: "q", job: "t", payload, ...more });
	const open = () => guesthand.openCohort({ queue: "q", job: "t" });
	return String(eval(m.text));
}`

func treeRig(t *testing.T, config string) *rig {
	r := newRig(t, quick+"[handlers.t]\nsend = [\"q\"]\nstart_timeout = \"2m\"\ntimeout = \"1m\"\n"+config)
	hosttest.Install(t, r.dir+"/plugins", "t", sdk.JavaScript("t.js", []byte(treeScript)))
	return r
}

// drained waits until the queue is empty, and returns the number of its dead letters.
func (h *running) drained() (dead int) {
	h.t.Helper()
	hosttest.Eventually(h.t, patience, "an empty queue", func() bool {
		queues, err := h.Queues(h.t.Context())
		if err != nil {
			h.t.Fatal(err)
		}
		dead = queues[0].Dead
		return queues[0].Depth == 0
	})
	return dead
}

// results waits for so many successes, and returns their results in order.
func (h *running) results(n int) (all []string) {
	h.t.Helper()
	hosttest.Eventually(h.t, patience, fmt.Sprint(n, " successes"), func() bool {
		rows, err := h.Runs(h.t.Context(), ledger.Filter{Outcome: "success", Limit: 1000})
		all = nil
		for _, r := range rows {
			all = append(all, string(r.Result))
		}
		return err == nil && len(all) >= n
	})
	slices.Sort(all)
	return all
}

// Package trees has the other shapes of trees. Only a script can open a cohort.
func TestCohortWithinTheBoundOfItsTreeSucceeds(t *testing.T) {
	t.Parallel()
	const payload = `const cohort = open(); for (let i = 0; i < 3; i++) send("for (let i = 0; i < 12; i++) send('0')", {cohort})`
	h := treeRig(t, "send_total = 40").start()
	for range 2 { // a second send has its own bound
		h.send("t", payload, "Guesthand-Id", "same")
		if dead := h.drained(); dead > 0 {
			t.Fatalf("%d dead letters in a tree of 40 messages", dead)
		}
	}
	h.results(82)
}

// Two sends with one id and payload are two messages, and so are their follow-up messages.
func TestSecondSendHasItsOwnCohorts(t *testing.T) {
	t.Parallel()
	const opens = `const cohort = open(); send("'member'", {cohort}); "parent"`
	for name, tt := range map[string]struct{ payload, want string }{
		"its own":       {opens, "closed closed member member parent parent"},
		"a follow-up's": {fmt.Sprintf("send(%q); 'first'", opens), "closed closed first first member member parent parent"},
	} {
		t.Run(name, func(t *testing.T) {
			r := treeRig(t, "")
			h := r.start()
			m := drivers.Message{ID: "same", Job: "t", Payload: []byte(tt.payload)}
			if err := drivers.FirstError(r.reader("q").Send(t.Context(), []drivers.Message{m, m})); err != nil { // without tickets
				t.Fatal(err)
			}
			if got := strings.Join(h.results(len(strings.Fields(tt.want))), " "); got != tt.want {
				t.Errorf("the results are %q, want %q", got, tt.want)
			}
		})
	}
}
