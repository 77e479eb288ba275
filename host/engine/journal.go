package engine

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/egress"
)

// Journal keeps what the runs of one message did. A run with a journal is durable: it repeats the earlier runs without
// calling anything outside, and goes on where the last one was cut off. Only the run's goroutine calls the methods.
type Journal interface {
	// Past returns what earlier runs did. The last step is the start of this run.
	Past() []Step
	// Add notes a step of this run. If soon is true, it is stored at once, but Add does not wait for that.
	Add(s Step, soon bool)
	// Sync waits until all steps are stored. The error is ErrTaken or ErrJournalFull if trying again is useless.
	Sync(ctx context.Context) error
	// Signal returns the payload of a signal. The error is drivers.ErrNotFound if it has not been sent, and ErrBadSignal
	// if trying again is useless.
	Signal(ctx context.Context, name string) ([]byte, error)
}

// Errors of a Journal.
var (
	ErrTaken       = errors.New("another worker has this message")
	ErrJournalFull = errors.New("the message's journal is full")
	ErrBadSignal   = errors.New("a signal cannot be read")
)

// Step is something that a durable run did or learned. One of the fields is set.
type Step struct {
	Run     *RunStart    `json:"run,omitempty"`
	Call    *StepCall    `json:"call,omitempty"`
	Answer  *StepAnswer  `json:"answer,omitempty"`
	Wait    *Wait        `json:"wait,omitempty"`
	Sleep   *Sleep       `json:"sleep,omitempty"`
	Tick    *Tick        `json:"tick,omitempty"`
	Refused *RefusedSend `json:"refused,omitempty"`
}

// RunStart says that a run took over. Times are Unix nanoseconds.
type RunStart struct {
	Digest       string // of the module
	At, Deadline int64
	Tally        drivers.Tally
	MaxAttempts  int

	// Only a run that starts from the beginning has these. Later runs find the same.
	Seed       []byte    `json:",omitempty"` // of the random numbers
	State      []byte    `json:",omitempty"`
	EnqueuedAt time.Time `json:",omitzero"`
}

// Sleep is a sleep for which the run ended. The next run begins when it is over.
type Sleep struct{ Until int64 }

// StepCall is an OutsideCall without its body. Calls are numbered from 0.
type StepCall struct {
	Name, Target string // for people; only Sum is compared
	Sum          callSum
	Write        bool // the call may change something
}

// StepAnswer is what a call returned. Header has lines like those of an HTTP response, because JSON has no place for
// bytes that are not UTF-8.
type StepAnswer struct {
	Call        int
	At          int64
	Status      int    `json:",omitempty"`
	Header      []byte `json:",omitempty"`
	Body        []byte `json:",omitempty"`
	Error, Kind string `json:",omitempty"`
}

// Worked reports whether the call did what it was asked for.
func (a *StepAnswer) Worked() bool { return a.Error == "" && a.Status < http.StatusBadRequest }

// TimedOut reports whether the host or the guest stopped waiting for the answer to a request.
func (a *StepAnswer) TimedOut() bool {
	return a.Kind == egress.ErrTimedOut.Error() || a.Error == errLeft.Error()
}

// NoSignal reports whether a wait ended without its signal.
func (a *StepAnswer) NoSignal() bool { return a.Kind == errNoSignal.Error() }

// callSum identifies a call by all that it asks for, except for headers: they may hold a secret that was renewed.
type callSum [16]byte

func (s callSum) MarshalText() ([]byte, error) { return []byte(hex.EncodeToString(s[:])), nil }

func (s *callSum) UnmarshalText(text []byte) error {
	n, err := hex.Decode(s[:], text[:min(len(text), 2*len(s))])
	if err == nil && n != len(s) {
		err = errors.New("too short")
	}
	return err
}

func (o *OutsideCall) sum() (s callSum) {
	h := sha256.New()
	for _, part := range [][]byte{[]byte(o.Name), []byte(o.Target), o.Body, binary.AppendVarint(nil, int64(o.TTL))} {
		h.Write(binary.AppendUvarint(nil, uint64(len(part))))
		h.Write(part)
	}
	copy(s[:], h.Sum(nil))
	return s
}

// changes reports whether a call may change something outside. reads are URLs that do not, whatever the method.
func (o *OutsideCall) changes(reads []string) bool {
	switch o.Name {
	case http.MethodGet, http.MethodHead, http.MethodOptions, "kv_get":
		return false
	}
	for _, url := range reads {
		if strings.HasPrefix(o.Target, url) {
			return false
		}
	}
	return true
}

// Difference is a call with which a run left the path of the runs before it.
type Difference struct {
	Digest  string // of the last module that made all earlier calls
	Was, Is string
}

// durable is the part of a tape that only durable runs have.
type durable struct {
	journal  Journal
	reads    []string
	deadline int64
	past     []StepCall // calls of earlier runs that this one has not repeated yet
	runs     []takeover // runs that have not taken over yet; empty once this run is live
	digest   string     // of the module that took the last step
	waited   []int      // for each call of earlier runs, how many waits came before it
	sleeps   []int64    // when the sleeps end that earlier runs ended for, and that this one has not repeated yet
	repeated int        // calls, answers, waits and sleeps
	sums     map[callSum]int
}

// takeover is where a run went on from the ones before it.
type takeover struct {
	after int // that many calls, answers, waits and sleeps
	run   *RunStart
}

// resume prepares a tape to repeat the past of a journal.
func (t *tape) resume(c *Call, j Journal) {
	d := &durable{journal: j, reads: c.run.m.cfg.Reads}
	var past Record
	steps, ticks, refused := 0, 0, 0
	for _, s := range j.Past() {
		switch {
		case s.Run != nil: // nothing depended on what the last run learned after its last step
			past.Ticks, past.Refused = past.Ticks[:ticks], past.Refused[:refused]
			d.runs = append(d.runs, takeover{steps, s.Run})
			continue
		case s.Tick != nil:
			past.Ticks = append(past.Ticks, *s.Tick)
			continue
		case s.Refused != nil:
			past.Refused = append(past.Refused, *s.Refused)
			continue
		case s.Call != nil:
			d.past = append(d.past, *s.Call)
			d.waited = append(d.waited, len(past.Waits))
			past.Calls = append(past.Calls, OutsideCall{})
		case s.Answer != nil:
			past.Calls[s.Answer.Call].Answer = s.Answer.answer()
		case s.Wait != nil:
			past.Waits = append(past.Waits, *s.Wait)
		case s.Sleep != nil:
			d.sleeps = append(d.sleeps, s.Sleep.Until)
		}
		steps, ticks, refused = steps+1, len(past.Ticks), len(past.Refused)
		d.digest = d.runs[len(d.runs)-1].run.Digest
	}
	first := d.runs[0].run
	d.runs = d.runs[1:]
	d.deadline = first.Deadline
	c.State, c.EnqueuedAt = first.State, first.EnqueuedAt
	c.Tally, c.MaxAttempts = first.Tally, first.MaxAttempts
	t.durable = d
	t.record.Seed, t.record.Began = first.Seed, first.At
	if len(d.runs) > 0 {
		t.replay, t.ticks, t.waits = new(past), past.Ticks, past.Waits
		t.giveUp("the run continued an earlier one")
	}
}

// begin sets the deadline that the guest finds.
func (d *durable) begin(t *tape, c *Call) {
	t.record.Deadline = d.deadline
	if t.replay != nil {
		t.takeOver(c)
	}
}

// takeOver lets the next run take over if the one that is repeated was cut off here. After the last of them, this run
// is live. While no run was at work, the guest's monotonic clock stood still. Otherwise its timers and deadlines would
// all end now. After a long sleep that was cut short, the other clock goes back.
func (t *tape) takeOver(c *Call) {
	for len(t.runs) > 0 && t.runs[0].after <= t.repeated {
		r := t.runs[0].run
		t.runs = t.runs[1:]
		gap := r.At - t.now
		t.now += gap
		t.zero += gap
		t.record.Deadline = r.Deadline
		c.Tally, c.MaxAttempts = r.Tally, r.MaxAttempts
	}
	if len(t.runs) == 0 {
		t.replay = nil
	}
}

// repeating reports whether a durable run still repeats earlier ones. t may be nil.
func (t *tape) repeating() bool { return t != nil && t.durable != nil && t.replay != nil }

// step follows each call, answer and wait that is repeated.
func (t *tape) step(c *Call) {
	if t.repeating() {
		t.repeated++
		t.takeOver(c)
	}
}

// maxNap is the length from which a durable run does not stay in memory for a sleep.
const maxNap = time.Minute

// sleepLong ends a durable run that wants to sleep for long, so that the message waits at the broker. In the next run the
// sleep is over, and sleepLong returns true. It returns false for short sleeps.
func (t *tape) sleepLong(c *Call, subs []subscription, d time.Duration) (over bool) {
	if t.durable == nil || slices.ContainsFunc(subs, subscription.ready) {
		return false
	}
	if d > abi.MaxDelay {
		c.giveUp(fmt.Sprintf("the handler sleeps for %s, which is over the limit of 365 days", d))
	}
	until, long := t.now+int64(d), d >= min(maxNap, c.run.m.cfg.Timeout)
	if t.replay != nil {
		if len(t.sleeps) == 0 || !long && t.sleeps[0] != until { // the timeout may be another one now
			return false
		}
		t.sleeps = t.sleeps[1:]
		t.passed(until)
		t.step(c)
		return true
	}
	if !long {
		return false
	}
	t.journal.Add(Step{Sleep: &Sleep{until}}, false)
	t.sync(c)
	c.suspend(time.Unix(0, until), "the handler sleeps")
	return false
}

// suspend ends a durable run with a delay.
func (c *Call) suspend(until time.Time, text string) {
	c.run.asleep = true
	c.end(abi.Outcome{Kind: abi.Delay, Code: abi.CodeDelay, Delay: max(time.Until(until), time.Millisecond), Text: text})
}

// note adds a step to the journal, if there is one.
func (t *tape) note(s Step) {
	if t.durable != nil {
		t.journal.Add(s, false)
	}
}

// learn follows each answer in a durable run.
func (t *tape) learn(c *Call, m mark, a *Answer) {
	if m.replayed {
		t.step(c)
		return
	}
	t.journal.Add(Step{Answer: stepAnswer(m.index, a)}, m.write)
}

// meet prepares a call of a durable run. It returns the answer that an earlier run got, or nil if the call must be made
// now. A call that may change something is made only when everything before it is stored.
func (t *tape) meet(c *Call, m *mark, o *OutsideCall) *Answer {
	call := StepCall{Name: o.Name, Target: strings.ToValidUTF8(o.Target, "\ufffd"), Sum: m.sum, Write: m.write}
	if t.replay != nil {
		t.skipWaits(c, m.index)
	}
	if t.replay == nil {
		t.journal.Add(Step{Call: &call}, false)
		if m.write {
			t.sync(c)
		}
		return nil
	}
	if len(t.past) == 0 || t.past[0].Sum != call.Sum {
		t.differ(c, m.index, &call)
	}
	t.past = t.past[1:]
	answer := t.replay.Calls[m.index].Answer
	m.replayed = answer != nil
	t.step(c)
	return answer
}

// waitsBefore reports whether a wait that has not been repeated came before a call. Only journals know this order.
func (t *tape) waitsBefore(call int) bool {
	if t.repeating() && call < len(t.waited) {
		return len(t.replay.Waits)-len(t.waits) < t.waited[call]
	}
	return len(t.waits) > 0
}

// skipWaits passes over the waits before a call that the guest has not repeated. A new version may ask less often whether
// its requests have an answer, and still make the same calls.
func (t *tape) skipWaits(c *Call, call int) {
	t.wasDue = false
	for t.waitsBefore(call) {
		t.waits = t.waits[1:]
		t.step(c)
	}
}

// differ ends a run that asks for something else than the runs before it.
func (t *tape) differ(c *Call, index int, call *StepCall) {
	d := &Difference{Digest: t.digest, Was: "not made", Is: call.String()}
	if len(t.past) > 0 {
		d.Was = t.past[0].String()
	}
	c.run.difference = d
	c.giveUp(fmt.Sprintf("call %d was %s in version %.12s, and is %s in version %.12s",
		index+1, d.Was, d.Digest, d.Is, c.run.m.info.Digest))
}

func (s *StepCall) String() string {
	return fmt.Sprintf("%s %s [%x]", s.Name, s.Target, s.Sum[:4])
}

// giveUp ends the run as a permanent failure.
func (c *Call) giveUp(text string) {
	c.end(abi.Outcome{Kind: abi.Permanent, Code: abi.CodePermanent, Text: text})
}

// end ends the run as if the guest had returned an outcome.
func (c *Call) end(o abi.Outcome) {
	if !c.run.ended {
		c.run.ended = true
		c.run.end = abi.End{Cause: abi.Returned, Outcome: o}
	}
	panic(errEnded)
}

// sync waits until the journal is stored. If that is not possible, the run ends.
func (t *tape) sync(c *Call) {
	began := time.Now()
	c.afterJournal(began, t.journal.Sync(c.context()))
}

// slowJournal is how long a run must have waited for its journal so that a missed deadline is not the handler's failure.
// Half of a short timeout is enough.
const slowJournal = time.Second

// afterJournal follows an operation of the journal, and ends the run if it has failed.
func (c *Call) afterJournal(began time.Time, err error) {
	if err == nil || c.stopCause() != "" || time.Since(began) < min(slowJournal, c.run.m.cfg.Timeout/2) {
		c.resume()
	}
	switch {
	case err == nil:
	case errors.Is(err, ErrTaken):
		c.abort(abi.LeaseLost, err.Error())
	case errors.Is(err, ErrJournalFull), errors.Is(err, ErrBadSignal):
		c.giveUp(err.Error())
	default:
		c.run.noJournal = true
		c.abort(abi.Interrupted, "the message's journal is not available: "+err.Error())
	}
}

// keyHeader tells a server that requests are the same. See draft-ietf-httpapi-idempotency-key-header.
const keyHeader = "Idempotency-Key"

// addKey gives a request that may change something a key, unless the guest did. If another run makes the same request,
// it has the same key. If one run makes it twice, the keys differ.
func (t *tape) addKey(m mark, h http.Header) {
	if !m.write {
		return
	}
	if t.sums == nil {
		t.sums = map[callSum]int{}
	}
	mac := hmac.New(sha256.New, t.record.Seed)
	mac.Write(binary.AppendUvarint(m.sum[:], uint64(t.sums[m.sum])))
	t.sums[m.sum]++
	if h.Get(keyHeader) == "" {
		h.Set(keyHeader, hex.EncodeToString(mac.Sum(nil)[:16]))
	}
}

func stepAnswer(call int, a *Answer) *StepAnswer {
	return &StepAnswer{Call: call, At: a.At, Status: a.Status, Header: []byte(headerLines(a.Header)), Body: a.Body, Error: a.Error, Kind: a.Kind}
}

func (a *StepAnswer) answer() *Answer {
	h := http.Header{}
	for line := range strings.Lines(string(a.Header)) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		h[name] = append(h[name], value)
	}
	return &Answer{At: a.At, Status: a.Status, Header: h, Body: a.Body, Error: a.Error, Kind: a.Kind}
}
