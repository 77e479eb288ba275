package tape

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

const timeout = 30 * time.Second

var (
	kind = &capability.Kind{}

	get   = &capability.Op{Name: "get", Effect: capability.Reads}
	post  = &capability.Op{Name: "post", Effect: capability.Writes}
	query = &capability.Op{Name: "sql", Effect: capability.Writes, Tentative: true}
	await = &capability.Op{Name: "await", Effect: capability.Waits}

	success  = abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}}
	retry    = abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Retry}, Text: "failed"}
	crash    = abi.End{Cause: abi.Interrupted}
	timedOut = abi.End{Cause: abi.Timeout}
)

// scenario runs a subtest with a fake clock.
func scenario(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// guest stands in for the engine: it implements Run, and uses its tape as the engine does for a guest's calls.
type guest struct {
	*Tape
	given  Record
	began  time.Time
	open   int    // how many calls have no answer yet
	lastID uint32 // of the latest call
	// respond, if set, replaces the usual answer to a call that is really made.
	respond func(*Exchange)
	midStep bool
	stopped bool

	made     []string // the targets of the calls that were really made
	seen     []string // what the guest has learned
	attempts []int    // the arguments maxAttempts of Become
	commits  []string
	resumes  int
	ending   Ending
	end      abi.End
}

// asRun gives a guest the methods of Run, some of whose names Tape has too.
type asRun struct{ *guest }

func (r asRun) Context() context.Context        { return context.Background() }
func (r asRun) Left() time.Duration             { return timeout - time.Since(r.began) }
func (r asRun) Resume()                         { r.guest.resumes++ }
func (r asRun) Stopped() bool                   { return r.stopped }
func (r asRun) End(end abi.End)                 { panic(end) }
func (r asRun) TimeOut()                        { panic(timedOut) }
func (r asRun) Become(_ drivers.Tally, max int) { r.attempts = append(r.attempts, max) }
func (r asRun) MidStep() bool                   { return r.midStep }
func (r asRun) CommitStep(name string)          { r.commits = append(r.commits, name) }
func (r asRun) Busy() bool                      { return r.open > 0 }
func (r asRun) Finish(x *Exchange)              { x.Done = true }

// Poll lets the last of the calls finish after a second, unless the timer comes first.
func (r asRun) Poll(p *Poll) bool {
	if len(p.Calls) == 0 || (p.After >= 0 && p.After < time.Second) {
		time.Sleep(p.After)
		return true
	}
	time.Sleep(time.Second)
	p.Calls[len(p.Calls)-1].Done = true
	return false
}

func newGuest() *guest {
	return &guest{began: time.Now(), ending: Ending{End: success},
		given: Record{ID: "7", Job: "job", Payload: []byte("payload"), State: []byte("state"), Mark: "mark", EnqueuedAt: time.Now()}}
}

// play runs a script on a new tape.
func play(o Options, script func(*guest)) *guest {
	g := newGuest()
	o.Timeout = timeout
	g.Tape = New(asRun{g}, &g.given, o)
	return g.enter(nil, script)
}

// enter runs a script until it returns or the tape ends the run.
func (g *guest) enter(from *Image, script func(*guest)) *guest {
	func() {
		defer func() {
			switch p := recover().(type) {
			case nil:
			case abi.End:
				g.ending.End = p
			default:
				panic(p)
			}
		}()
		g.Enter(g.began.Add(timeout), from)
		script(g)
		g.CatchUp()
	}()
	g.end = g.Finish(g.ending)
	return g
}

func (g *guest) see(format string, args ...any) {
	g.seen = append(g.seen, fmt.Sprintf(format, args...))
}

// start begins a call. The usual answer names the call and the real time.
func (g *guest) start(op *capability.Op, target, body string) *Exchange {
	g.lastID++
	x := &Exchange{Exchange: capability.Exchange{Kind: kind, Op: op, ID: g.lastID,
		Call: capability.Call{Name: op.Name, Target: target, Body: []byte(body)}}}
	g.Ask(x)
	g.open++
	if x.Replayed {
		return x
	}
	g.made = append(g.made, target)
	x.Answer = &capability.Answer{Status: http.StatusOK, Header: http.Header{"Via": {"a", "b"}},
		Body: []byte(target + body + time.Now().UTC().Format("@15:04:05"))}
	if g.respond != nil {
		g.respond(x)
	}
	return x
}

// take gives the guest the answer to a call, and returns its body or error.
func (g *guest) take(x *Exchange) string {
	g.open--
	g.Answered(x)
	if x.Err != nil {
		g.see("%v at %d", x.Err, g.Now())
		return x.Err.Error()
	}
	g.see("%d %v %s at %d", x.Answer.Status, x.Answer.Header, x.Answer.Body, g.Now())
	return string(x.Answer.Body)
}

// call makes a whole call, which really takes a second.
func (g *guest) call(op *capability.Op, target string) string {
	x := g.start(op, target, "")
	if !x.Replayed {
		time.Sleep(time.Second)
	}
	return g.take(x)
}

func (g *guest) nap(d time.Duration) { g.Poll(&Poll{After: d}) }

// message is a durable message, and implements Journal. Its steps pass through JSON, as they do in a real journal.
type message struct {
	t       *testing.T
	steps   []Step
	log     []string // the operations of the latest run
	runs    int
	options Options
	next    RunStart // has the version and the secrets of the next run
	image   *Image
	sync    func() error
	signal  func() ([]byte, error)
}

func newMessage(t *testing.T) *message {
	return &message{t: t, next: RunStart{Digest: "v1", Secrets: "s1", SecretNames: "n1"}}
}

func (m *message) Past() []Step { return slices.Clone(m.steps) }

func (m *message) Add(s Step, soon bool) {
	text, err := json.Marshal(s)
	if err != nil {
		m.t.Fatalf("encoding a step: %v", err)
	}
	var stored Step
	if err := json.Unmarshal(text, &stored); err != nil {
		m.t.Fatalf("decoding the step %s: %v", text, err)
	}
	m.steps = append(m.steps, stored)
	name, _, _ := strings.Cut(string(text[2:]), `"`)
	if soon {
		name += "!"
	}
	m.log = append(m.log, name)
}

func (m *message) Sync(context.Context) error {
	m.log = append(m.log, "sync")
	if m.sync == nil {
		return nil
	}
	return m.sync()
}

func (m *message) Signal(context.Context, string) ([]byte, error) { return m.signal() }

// run makes the message's next run. Its MaxAttempts is its number, so that tests can tell the runs apart.
func (m *message) run(script func(*guest)) *guest {
	m.runs++
	start := m.next
	start.At = time.Now().UnixNano()
	start.Deadline = start.At + int64(timeout)
	start.MaxAttempts = m.runs
	if m.runs == 1 {
		start.Seed = []byte("seed")
		start.State = []byte("first state")
		start.Mark = "first mark"
		start.Reseeded = true
	}
	m.steps = append(m.steps, Step{Run: &start})
	m.log = nil
	o := m.options
	o.Journal = m
	o.Timeout = timeout
	g := newGuest()
	g.Tape = New(asRun{g}, &g.given, o)
	return g.enter(m.image, script)
}

// wrote checks the journal operations of the latest run. A "!" marks a step that is to be stored at once.
func (m *message) wrote(want string) {
	m.t.Helper()
	checktest.Equal(m.t, fmt.Sprintf("the journal operations of run %d", m.runs), strings.Join(m.log, " "), want)
}

// failsWith checks that a run has failed permanently with a text that has all the parts.
func failsWith(t *testing.T, g *guest, parts ...string) {
	t.Helper()
	checktest.Equal(t, "the outcome", g.end.Outcome.Kind, abi.Permanent)
	for _, part := range parts {
		if !strings.Contains(g.end.Outcome.Text, part) {
			t.Errorf("the run failed with %q, want %q in it", g.end.Outcome.Text, part)
		}
	}
}
