package mergestage_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge/mergestage"
	"github.com/guesthand/guesthand/host/internal/pipeline/durable"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/pipeline/transaction"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
)

var errDown = errors.New("the store is down")

const handlers = `
[handlers.unique]
unique = true
[handlers.keyed]
unique = { key = "header:K" }
[handlers.debounce]
debounce = { wait = "1h" }
`

type rig struct {
	*stagetest.Site
	stage  stage.Stage
	bucket *stagetest.Bucket
	db     *stagetest.Database
}

func newRig(t *testing.T) *rig {
	r := &rig{Site: stagetest.New(t, handlers, ""), db: &stagetest.Database{}}
	r.bucket = r.Bucket(merge.Bucket.Name)
	store := merge.New(r.bucket)
	transactions := transaction.New(r.db.Set())
	journals := durable.New(func(string) (*journal.Store, error) { return nil, errDown }, transactions, nil)
	r.stage = mergestage.Stage(func(string) *merge.Store { return store }, transactions, journals)
	return r
}

// receive sends messages with these ids and one payload, and returns their attempts.
func (r *rig) receive(job, payload string, ids ...string) (all []*stage.Attempt) {
	for _, id := range ids {
		m := checktest.Must(resultstore.Stamp(drivers.Message{ID: id, Job: job, Payload: []byte(payload)}))(r.T)
		checktest.OK(r.T, "Send", r.Queues["q"].Send(r.T.Context(), []drivers.Message{m})[0].Err)
	}
	for _, d := range r.Receive("q", len(ids)) {
		all = append(all, r.Attempt(*d))
	}
	return all
}

// ask describes what a rule answers.
func (r *rig) ask(rule stage.Rule, a *stage.Attempt) string {
	_, wait := rule(r.T.Context(), a)
	switch {
	case wait == nil:
		return "run"
	case wait.Needless:
		answer := a.NeedlessAnswer("")
		return fmt.Sprintf("%s: %s into %q, unless done: %t", wait.Why, answer.End.Word(), answer.End.MergedInto, answer.UnlessDone)
	case wait.Hold != nil:
		return "hold for " + string(wait.Why)
	}
	return fmt.Sprintf("%s, own: %t, about %s", wait.Why, wait.Own, time.Until(wait.Until).Round(time.Hour))
}

func (r *rig) expect(what string, rule stage.Rule, a *stage.Attempt, want string) {
	r.T.Helper()
	checktest.Equal(r.T, "the answer for "+what, r.ask(rule, a), want)
}

func TestHandlerThatDoesNotMerge(t *testing.T) {
	r := newRig(t)
	r.bucket.Fail(errDown)
	r.expect("a plain handler", r.stage.Rule, r.Attempt(drivers.Delivery{}), "run")
	checktest.Equal(t, "a host without a store has a rule", mergestage.Stage(nil, nil, nil).Rule != nil, false)
	r.expect("a message without its key", r.stage.Rule, r.Attempt(drivers.Delivery{Job: "keyed"}), "run")
	r.Log.Expect(t, "has no value for the key")
	a := r.Attempt(drivers.Delivery{Job: "unique"})
	stagetest.Grant(a.Handler, "new")
	r.expect("a handler whose database is not open", r.stage.Rule, a, "run")
}

// gathers is the answer for the first unique message of a key. It returns to the broker for a moment, to meet the others.
const gathers = "unique, own: true, about 0s"

// Only the last rule notes the start of a run, so later messages are merged until then.
func TestUniqueMessageStarts(t *testing.T) {
	r := newRig(t)
	all := r.receive("unique", "p", "first", "second")
	hosttest.Eventually(t, time.Minute, "the first message's turn", func() bool { return r.ask(r.stage.EarlyRule, all[0]) == "run" })
	r.expect("the first message's start", r.stage.Rule, all[0], "run")
	all[1].Queue.Info.Caps.DueFirst = false
	r.expect("a message that comes after the start", r.stage.EarlyRule, all[1], gathers)
}

func TestUnique(t *testing.T) {
	r := newRig(t)
	for name, tc := range map[string]struct {
		change func(*stage.Attempt)
		want   string
	}{
		"a second message":       {func(*stage.Attempt) {}, `merged: merged into "first", unless done: false`},
		"one that stalled":       {func(a *stage.Attempt) { a.Carry.Stalls = 1 }, `merged: merged into "first", unless done: true`},
		"another payload":        {func(a *stage.Attempt) { a.Payload = []byte("other") }, gathers},
		"one that failed":        {func(a *stage.Attempt) { a.Carry.Failures = 1 }, "run"},
		"one with a state":       {func(a *stage.Attempt) { a.Carry.State = []byte("s") }, "run"},
		"a replay":               {func(a *stage.Attempt) { a.Headers.Set(abi.HeaderReplays, "1") }, "run"},
		"one that a stage needs": {func(a *stage.Attempt) { a.MustRun = true }, "run"},
		"one maybe committed":    {func(a *stage.Attempt) { a.Carry.Stalls = 1; stagetest.Grant(a.Handler, "main") }, "run"},
	} {
		both := r.receive("unique", name, "first", "second")
		r.expect("the first message", r.stage.EarlyRule, both[0], gathers)
		tc.change(both[1])
		r.expect(name, r.stage.EarlyRule, both[1], tc.want)
		if strings.HasPrefix(tc.want, "merged") {
			checktest.Equal(t, "the ticket that the sender waits for", both[1].NeedlessAnswer("").End.MergedTicket, both[0].Headers[abi.HeaderTicket][0])
		}
	}
	keyed := r.receive("keyed", "", "a", "b", "c")
	for i, key := range []string{"1", "2", "1"} {
		keyed[i].Headers.Set("K", key)
	}
	r.expect("the first key", r.stage.Rule, keyed[0], gathers)
	r.expect("another key", r.stage.Rule, keyed[1], gathers)
	r.expect("the first key again", r.stage.Rule, keyed[2], `merged: merged into "a", unless done: false`)
}

func TestDebounce(t *testing.T) {
	r := newRig(t)
	all := r.receive("debounce", "p", "old", "new", "replay")
	r.expect("the newest message", r.stage.EarlyRule, all[1], "debounce, own: true, about 1h0m0s")
	r.expect("an older message", r.stage.EarlyRule, all[0], `merged: merged into "new", unless done: false`)
	all[2].Headers.Set(abi.HeaderReplays, "1")
	r.expect("a replay", r.stage.EarlyRule, all[2], "run")
}

func TestInbox(t *testing.T) {
	r := newRig(t)
	const soon = "debounce, own: true, about 0s"
	for name, tc := range map[string]struct {
		db           stagetest.Database
		want, logged string
	}{
		"a new message":       {stagetest.Database{}, "debounce, own: true, about 1h0m0s", ""},
		"no free seat":        {stagetest.Database{Full: true}, "hold for database", ""},
		"a database error":    {stagetest.Database{Err: errDown}, soon, "database main: the store is down"},
		"another run at work": {stagetest.Database{Entry: capability.Entry{Found: capability.Busy}}, soon, ""},
		"a committed run":     {stagetest.Database{Entry: capability.Entry{Found: capability.Done}}, `merged: success into "", unless done: false`, "committed before"},
		"a committed step":    {stagetest.Database{Entry: capability.Entry{Step: "1"}}, "run", ""},
		"another copy's step": {stagetest.Database{Entry: capability.Entry{Found: capability.OtherCopy}}, "run", ""},
	} {
		a := r.receive("debounce", name, "m")[0]
		stagetest.Grant(a.Handler, "main")
		*r.db = tc.db
		r.expect(name, r.stage.EarlyRule, a, tc.want)
		r.Log.Expect(t, tc.logged)
	}
}

func TestStoreFails(t *testing.T) {
	r := newRig(t)
	all := r.receive("unique", "p", "a", "b", "c")
	all[0].Redelivered = true
	all[0].Handler.Durable = &config.Durable{}
	r.expect("a journal that cannot be read", r.stage.Rule, all[0], "unique, own: true, about 0s")
	r.Log.Expect(t, "could not ask the store")
	r.bucket.Fail(errDown)
	r.expect("a store that is down", r.stage.Rule, all[1], "unique, own: true, about 0s")
	r.Log.Expect(t, "could not ask the store")
	stopped, stop := context.WithCancel(t.Context())
	stop()
	_, wait := r.stage.Rule(stopped, all[2])
	checktest.Between(t, "the delay while the host stops", time.Until(wait.Until), -time.Minute, 4*time.Second)
	r.Log.Expect(t, "")
}
