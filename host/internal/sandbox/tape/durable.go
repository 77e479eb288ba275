package tape

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Difference says how a durable run has diverged from the earlier runs of its message.
type Difference struct {
	Digest  string // the digest of the last module that has made all the earlier calls
	Was, Is string
}

// durable is the part of a tape that only runs with a journal have.
type durable struct {
	current  *RunStart   // this run
	digest   string      // the digest of the module that took the last recorded step
	past     []pastCall  // calls of earlier runs that this one has not repeated yet
	sleeps   []pastSleep // sleeps of earlier runs that this run has not repeated yet
	runs     []takeover  // the runs whose start is not reached yet; empty once this run is live
	waited   []int       // for each call of earlier runs, how many waits came before it
	repeated int         // how many calls, answers, waits and sleeps this run has repeated
	ahead    bool        // true if the guest's clock has skipped a sleep for which the host has not waited yet
	dozed    bool        // true if the guest has repeated a part of sleeps[0]

	writer   writer
	keys     keys
	renewals renewals
}

// pastCall is a call of an earlier run.
type pastCall struct {
	*StepCall
	by *RunStart
}

// takeover is the point in a journal at which a run continued the work of the runs before it.
type takeover struct {
	after int // how many calls, answers, waits and sleeps came before that point
	run   *RunStart
}

// resume prepares a tape to repeat the steps in a journal, and returns the start of the journal's first run.
func (t *Tape) resume(j Journal) *RunStart {
	d := &durable{writer: writer{run: t.run, journal: j, timeout: t.o.Timeout, failed: &t.NoJournal}}
	var past Record
	steps := 0
	ticks := 0
	refused := 0
	for _, s := range j.Past() {
		switch {
		case s.Run != nil: // Forget the ticks and refusals after the previous run's last step, because nothing depended on them.
			past.Ticks = past.Ticks[:ticks]
			past.Refused = past.Refused[:refused]
			d.runs = append(d.runs, takeover{steps, s.Run})
			d.current = s.Run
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
		steps = steps + 1
		ticks = len(past.Ticks)
		refused = len(past.Refused)
		d.digest = d.current.Digest
	}
	t.settings.keeps = true
	if len(d.runs) > 1 {
		t.settings.kept = SettingsOf(j.Past(), false)
	}
	first := d.runs[0].run
	d.runs = d.runs[1:]
	t.durable = d
	t.begin(first.Seed, first.At)
	t.become(first)
	if len(d.runs) > 0 {
		t.replay = &past
		t.ticks = past.Ticks
		t.waits = past.Waits
	}
	return first
}

func (t *Tape) become(r *RunStart) {
	t.resumeAt(Resume{Calls: t.calls, Events: t.events, At: r.At, Deadline: r.Deadline, Tally: r.Tally, MaxAttempts: r.MaxAttempts})
}

// takeOver switches to the next run in the journal if the run that is being repeated was cut off at this point. After
// the last switch, this run is live: it makes its calls for real.
func (t *Tape) takeOver() {
	for len(t.runs) > 0 && t.runs[0].after <= t.repeated {
		t.become(t.runs[0].run)
		t.runs = t.runs[1:]
	}
	if len(t.runs) == 0 {
		t.replay = nil
	}
}

// repeating reports whether a durable run is still repeating the steps of earlier runs.
func (t *Tape) repeating() bool { return t.durable != nil && t.replay != nil }

// step must be called after each repeated call, answer, wait and sleep.
func (t *Tape) step() {
	if t.repeating() {
		t.repeated++
		t.takeOver()
	}
}

// note adds a step to the journal, unless the run has no journal, or is only repeating the step.
func (t *Tape) note(s Step) {
	if t.durable != nil && t.replay == nil {
		t.writer.store(s, false)
	}
}

// add adds a call or a sleep to the journal, together with the settings that the guest has read since the previous call
// or sleep.
func (t *Tape) add(s Step) {
	if read := t.settings.unstored; len(read) > 0 {
		s.Read = &read
		t.settings.unstored = nil
	}
	t.writer.store(s, false)
}

// meet prepares a call of a durable run. c is the call in the form in which it is recorded. A call that may change
// something is made only after all earlier steps are stored.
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
		if t.writer.held == nil {
			t.writer.held = []Step{}
		}
		t.add(Step{Call: call})
	default:
		if t.add(Step{Call: call}); x.write {
			t.writer.sync()
		}
	}
	if x.write {
		x.Key = t.keys.next(t.record.Seed, call.Sum)
	}
}

// repeatCall checks that a call matches the next call of the earlier runs, and gives it the stored answer, if one
// exists. It returns the stored call.
func (t *Tape) repeatCall(x *Exchange, call *StepCall) *StepCall {
	if len(t.past) == 0 || t.past[0].Sum != call.Sum && !t.past[0].sameButForSecrets(call, t.current, t.digest) {
		t.run.End(t.differ(x.index, call.String()))
	}
	was := t.past[0].StepCall
	t.past = t.past[1:]
	if a := t.replay.Calls[x.index].Answer; a != nil && !t.renewals.renews(t.current, x, call, a) {
		x.recall(a)
	}
	t.step()
	return was
}

// keys counts how often a run has made each call that may change something.
type keys map[callSum]int

// next returns the idempotency key of a call; see capability.Exchange.Key. If one run makes the same call twice, the
// keys differ.
func (k *keys) next(seed []byte, sum callSum) string {
	if *k == nil {
		*k = keys{}
	}
	mac := hmac.New(sha256.New, seed)
	mac.Write(binary.AppendUvarint(sum[:], uint64((*k)[sum])))
	(*k)[sum]++
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

// differ returns the end of a run that has diverged from the earlier runs. call is the index of the call that was
// expected next, and the text is describes what the run has done instead.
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

// judge returns how a durable run has really ended. A run that returns before it has repeated all earlier steps has
// diverged, and its outcome must not count. The exception is a failure of the same module version, because a retry may
// overcome its cause.
func (t *Tape) judge(end abi.End) abi.End {
	if t.Difference != nil || t.Asleep || cutOff(end) {
		return end
	}
	succeeded := end.Cause == abi.Returned && end.Outcome.Kind == abi.Success
	t.skipSleeps(t.calls)
	if t.repeating() && len(t.past)+len(t.sleeps) > 0 && (succeeded || t.digest != t.current.Digest) {
		return t.differ(t.calls, "the end of the run ("+end.Word()+")")
	}
	hint := t.renewals.hint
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
