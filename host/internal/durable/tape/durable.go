package tape

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
)

// Difference says how a run left the path of the runs before it.
type Difference struct {
	Digest  string // of the last module that made all earlier calls
	Was, Is string
}

// durable is the part of a tape that only runs with a journal have.
type durable struct {
	journal  Journal
	current  *RunStart   // this run
	digest   string      // of the module that took the last step
	past     []pastCall  // calls of earlier runs that this one has not repeated yet
	sleeps   []pastSleep // likewise
	runs     []takeover  // runs that have not taken over yet; empty once this run is live
	waited   []int       // for each call of earlier runs, how many waits came before it
	repeated int         // calls, answers, waits and sleeps
	sums     map[callSum]int
	ahead    bool // the guest has slept, and the host has not waited yet
	dozed    bool // the guest has slept a part of sleeps[0]

	inputs
	tentative
}

// pastCall is a call of an earlier run.
type pastCall struct {
	*StepCall
	by *RunStart
}

// takeover is where a run went on from the ones before it.
type takeover struct {
	after int // that many calls, answers, waits and sleeps
	run   *RunStart
}

// resume prepares a tape to repeat the past of a journal, and returns its first run.
func (t *Tape) resume(j Journal) *RunStart {
	d := &durable{journal: j}
	var past Record
	steps, ticks, refused := 0, 0, 0
	for _, s := range j.Past() {
		switch {
		case s.Run != nil: // nothing depended on what the last run learned after its last step
			past.Ticks, past.Refused = past.Ticks[:ticks], past.Refused[:refused]
			d.runs, d.current = append(d.runs, takeover{steps, s.Run}), s.Run
			continue
		case s.Tick != nil:
			past.Ticks = append(past.Ticks, *s.Tick)
			continue
		case s.Refused != nil:
			past.Refused = append(past.Refused, *s.Refused)
			continue
		case s.Call != nil:
			d.past = append(d.past, pastCall{s.Call, d.current})
			d.waited = append(d.waited, len(past.Waits))
			past.Calls = append(past.Calls, capability.Call{})
		case s.Answer != nil:
			past.Calls[s.Answer.Call].Answer = s.Answer.answer()
		case s.Wait != nil:
			past.Waits = append(past.Waits, *s.Wait)
		case s.Sleep != nil:
			d.sleeps = append(d.sleeps, pastSleep{len(past.Calls), s.Sleep.Until})
		}
		steps, ticks, refused = steps+1, len(past.Ticks), len(past.Refused)
		d.digest = d.current.Digest
	}
	if len(d.runs) > 1 {
		d.kept = SettingsOf(j.Past(), false)
	}
	first := d.runs[0].run
	d.runs = d.runs[1:]
	t.durable = d
	t.begin(first.Seed, first.At)
	t.become(first)
	if len(d.runs) > 0 {
		t.replay, t.ticks, t.waits = &past, past.Ticks, past.Waits
	}
	return first
}

func (t *Tape) become(r *RunStart) {
	t.resumeAt(Resume{Calls: t.calls, Events: t.events, At: r.At, Deadline: r.Deadline, Tally: r.Tally, MaxAttempts: r.MaxAttempts})
}

// takeOver lets the next run take over if the one that is repeated was cut off here. After the last of them, this run
// is live.
func (t *Tape) takeOver() {
	for len(t.runs) > 0 && t.runs[0].after <= t.repeated {
		t.become(t.runs[0].run)
		t.runs = t.runs[1:]
	}
	if len(t.runs) == 0 {
		t.replay = nil
	}
}

// repeating reports whether a durable run still repeats earlier ones.
func (t *Tape) repeating() bool { return t.durable != nil && t.replay != nil }

// step follows each call, answer, wait and sleep that is repeated.
func (t *Tape) step() {
	if t.repeating() {
		t.repeated++
		t.takeOver()
	}
}

// note adds a step to the journal, if there is one and the step is new.
func (t *Tape) note(s Step) {
	if t.durable != nil && t.replay == nil {
		t.store(s, false)
	}
}

// add adds a call or a sleep to the journal, with the settings that led to it.
func (t *Tape) add(s Step) {
	if read := t.read; len(read) > 0 {
		s.Read, t.read = &read, nil
	}
	t.store(s, false)
}

// meet prepares a call of a durable run. c is the call as it is noted. A call that may change something is made only when
// everything before it is stored.
func (t *Tape) meet(x *Exchange, c *capability.Call) {
	x.write = x.Op.Changes(c, t.o.Reads)
	target := strings.ToValidUTF8(string(t.o.Secrets.Whole([]byte(c.Target))), "\ufffd")
	call := &StepCall{Name: c.Name, Target: target, Sum: sumOf(c), Write: x.write}
	if x.Op.Effect == capability.Waits {
		call.At = t.asked
	}
	if t.replay != nil {
		t.skipWaits(x.index)
		t.skipSleeps(x.index)
	}
	switch {
	case t.replay != nil:
		call = t.repeatCall(x, call)
	case x.Op.Tentative:
		if t.held == nil {
			t.held = []Step{}
		}
		t.add(Step{Call: call})
	default:
		if t.add(Step{Call: call}); x.write {
			t.sync()
		}
	}
	if x.write {
		x.Key = t.key(call.Sum)
	}
}

// repeatCall gives a call its earlier answer, if there is one. It returns the call as it was.
func (t *Tape) repeatCall(x *Exchange, call *StepCall) *StepCall {
	if len(t.past) == 0 || t.past[0].Sum != call.Sum && !t.sameButForSecrets(t.past[0], call) {
		t.run.End(t.differ(x.index, call.String()))
	}
	was := t.past[0].StepCall
	t.past = t.past[1:]
	if a := t.replay.Calls[x.index].Answer; a != nil && !t.renews(x, call, a) {
		x.recall(a)
	}
	t.step()
	return was
}

// key returns the capability.Exchange.Key of a call. If one run makes the same call twice, the keys differ.
func (t *Tape) key(sum callSum) string {
	if t.sums == nil {
		t.sums = map[callSum]int{}
	}
	mac := hmac.New(sha256.New, t.record.Seed)
	mac.Write(binary.AppendUvarint(sum[:], uint64(t.sums[sum])))
	t.sums[sum]++
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

// differ returns the end of a run that does something else than the runs before it, where they made the given call.
func (t *Tape) differ(call int, is string) abi.End {
	was := "not made"
	switch {
	case len(t.sleeps) > 0 && t.sleeps[0].calls <= call:
		was = "a sleep"
	case len(t.past) > 0:
		was = t.past[0].String()
	}
	return t.diverge(fmt.Sprintf("call %d", call+1), was, is)
}

func (t *Tape) diverge(what, was, is string) abi.End {
	t.Difference = &Difference{Digest: t.digest, Was: was, Is: is}
	t.giveUp("the run has left the path of the earlier ones")
	return permanent(fmt.Sprintf("%s was %s in version %.12s, and is %s in version %.12s", what, was, t.digest, is, t.current.Digest))
}

// judge returns how a durable run has ended. One that has not done all that the earlier ones did must not decide about
// the message. But if the same version fails early, that has a cause which a retry can outlast.
func (t *Tape) judge(end abi.End) abi.End {
	if t.Difference != nil || t.Asleep || cutOff(end) {
		return end
	}
	succeeded := end.Cause == abi.Returned && end.Outcome.Kind == abi.Success
	t.skipSleeps(t.calls)
	if t.repeating() && len(t.past)+len(t.sleeps) > 0 && (succeeded || t.digest != t.current.Digest) {
		return t.differ(t.calls, "the end of the run ("+end.Word()+")")
	}
	hint := t.hint
	if end.Cause == abi.Timeout && t.lead() >= t.long() {
		hint = "the handler's timers go off too often during a long sleep; stop them before it"
	}
	if hint != "" && !succeeded {
		end.Text = strings.TrimSpace(end.Text + " (" + hint + ")")
	}
	return end
}

func permanent(text string) abi.End {
	return abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Permanent, Code: abi.CodePermanent, Text: text}}
}

// fail ends the run as if the guest had returned a permanent failure.
func (t *Tape) fail(text string) {
	t.run.End(permanent(text))
}

// sync waits until the journal is stored. If that is not possible, the run ends.
func (t *Tape) sync() {
	began := time.Now()
	t.afterJournal(began, t.journal.Sync(t.run.Context()))
}

// slowJournal is how long a run must have waited for its journal so that a missed deadline is not the handler's failure.
// Half of a short timeout is enough.
const slowJournal = time.Second

// afterJournal follows an operation of the journal, and ends the run if it has failed.
func (t *Tape) afterJournal(began time.Time, err error) {
	if err == nil || t.run.Stopped() || time.Since(began) < min(slowJournal, t.o.Timeout/2) {
		t.run.Resume()
	}
	switch {
	case err == nil:
	case errors.Is(err, ErrTaken):
		t.run.End(abi.End{Cause: abi.LeaseLost, Text: err.Error()})
	case errors.Is(err, ErrJournalFull), errors.Is(err, ErrBadSignal):
		t.fail(err.Error())
	default:
		t.NoJournal = true
		t.run.End(abi.End{Cause: abi.Interrupted, Text: "the message's journal is not available: " + err.Error()})
	}
}
