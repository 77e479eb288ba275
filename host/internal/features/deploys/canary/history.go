package canary

import (
	"context"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// A message must not die because of a canary. Where it would, stage.Attempt.Spare sends it back to the broker with a note among
// its errors. Every broker carries these, people read them, and later deliveries find in them which version has had its turn.

const (
	// longestWait is how long a message waits for a version that can finish it. After that it can become a dead letter.
	longestWait = 7 * 24 * time.Hour
	// A waiting message is delivered from time to time, to look for a new version.
	firstCheck, slowestCheck = 2 * time.Second, time.Minute
	// slowestRepeat is the longest time between two tries of a committed message. Each try may repeat follow-up messages.
	slowestRepeat = 6 * time.Hour

	waitsPrefix   = "because of a canary, the message waits for another version than "
	committedNote = "the canary has committed the message, which waits until its follow-up messages and its result are taken"
)

// short returns as much of a digest or an id as headers and notes have.
func short(name string) string { return name[:min(len(name), 12)] }

// history is what a message's header and errors say about canaries.
type history struct {
	serving string // the short digest
	errors  []drivers.RunError
	// sender is the short id of the canary that has sent the message, or "". strange is true if that canary was to replace
	// the serving version, which may therefore not know the message.
	sender  string
	strange bool
	// waits and offered are true if the serving version has failed. An offered message is not the canary's fault, and so it dies if
	// the canary fails too.
	waits, offered bool
	committed      bool
	waited         time.Duration // since the note that says waits or committed
	overdue        bool          // it must not wait any longer
	// replayed is true for the first attempt after the replay of a dead letter. The canary may be the fix for its failure.
	replayed bool
}

func (h history) waitsNote() string { return waitsPrefix + h.serving }

func (h history) offeredNote() string {
	return "the canary tries the message, because version " + h.serving + " cannot run it"
}

func (h history) replacedNote() string {
	return "the new version tries the message, because version " + h.serving + " cannot run it"
}

func leftNote(c *Canary) string { return "the message leaves the canary " + short(c.ID) }

// signature returns the value of abi.HeaderCanary for the messages that a canary sends.
func signature(c *Canary, serving string) string {
	if c.Digest == serving { // only settings differ, so no later module would end a message's wait
		return short(c.ID)
	}
	return short(c.ID) + " " + short(serving)
}

// noSender stands in a signature for a canary that is gone.
const noSender = "-"

// inheritance returns the signature for what the serving version sends. A canary's message may carry further steps, as a chain of
// Celery does, and these need the same protection. c may be nil.
func (h history) inheritance(c *Canary) string {
	switch {
	case !h.strange:
		return ""
	case h.sentBy(c):
		return h.sender + " " + h.serving
	}
	return noSender + " " + h.serving
}

// hasHistory reports whether a canary can have left a trace on the message. Most messages have none.
func hasHistory(a *stage.Attempt) bool { return !a.Plain() || len(a.Carry.Errors) > 0 }

func historyOf(a *stage.Attempt) history {
	h := history{serving: short(a.Plugin.Digest()), errors: a.Carry.Errors}
	headers := a.Headers
	if a.Plain() {
		headers = nil
	}
	h.replayed = len(headers[abi.HeaderReplays]) > 0 && a.Carry.Attempt() == a.Carry.Prior+1
	if values := headers[abi.HeaderCanary]; len(values) > 0 {
		sender, against, _ := strings.Cut(values[0], " ")
		h.sender = sender
		h.strange = against == h.serving
	}
	for len(h.errors) > 0 && h.errors[0].Attempt <= a.Carry.Prior { // a replayed dead letter begins anew
		h.errors = h.errors[1:]
	}
	superseded := false // the version for which the message has waited has come
	if len(h.errors) > 0 {
		_, h.offered = h.find(h.offeredNote())
		since, committed := h.find(committedNote)
		if h.committed = committed; !committed {
			since, h.waits = h.find(h.waitsNote())
			_, hasWaited := h.find(waitsPrefix)
			superseded = hasWaited && !h.waits
		}
		if !since.IsZero() {
			h.waited = a.Now.Sub(since)
		}
	}
	expires := a.Facts.Retention > 0 && a.Now.Sub(a.EnqueuedAt) > a.Facts.Retention/2 // the broker would drop it in silence
	longest := longestWait
	if d := a.Handler.Durable; d != nil { // without its journal, the message would begin again
		longest = min(longest, d.Keep/2)
	}
	if h.overdue = expires || superseded || h.waited > longest; h.overdue {
		h.waits = false
	}
	return h
}

// find returns when a note was made.
func (h history) find(note string) (at time.Time, found bool) {
	for _, e := range h.errors {
		if strings.HasPrefix(e.Text, note) {
			return e.At, true
		}
	}
	return time.Time{}, false
}

func (h history) sentBy(c *Canary) bool { return c != nil && h.sender != "" && h.sender == short(c.ID) }

func (h history) hasLeft(c *Canary) bool {
	if len(h.errors) == 0 {
		return false
	}
	_, found := h.find(leftNote(c))
	return found
}

// spare keeps a message from the failure that its run has just had. Nothing of that run must tell others that it is over.
func spare(a *stage.Attempt, note string) {
	a.Spare(note, admit.Spread(0))
	if a.Spared() {
		a.FollowUps = nil
		a.Result.Output = nil
	}
}

func dies(a *stage.Attempt) bool {
	verdict := a.Decision().Verdict
	return verdict == drivers.Dead || verdict == drivers.Reject
}

// spare follows a run of the serving version. If a canary is to blame that this version cannot finish the message, spare lets
// the message wait, and returns true. c may be nil.
func (h history) spare(a *stage.Attempt, c *Canary) bool {
	blamed := stayed(a, c) || (h.strange && dies(a))
	if blamed && !h.overdue {
		spare(a, h.waitsNote())
	}
	return blamed
}

// stayed reports whether a durable message must stay on the canary, because the serving version makes other calls.
func stayed(a *stage.Attempt, c *Canary) bool {
	return c != nil && a.Digest == c.Digest && a.Digest != a.Plugin.Digest()
}

// holdBack keeps a message from a serving version that cannot run it, before the message takes anything of the job's limits.
func (f feature) holdBack(_ context.Context, a *stage.Attempt) *stage.Answer {
	if !hasHistory(a) {
		return nil
	}
	a.PinNote(waitsPrefix) // the failures on later canaries must not make the wait begin again
	switch h := historyOf(a); {
	case h.committed && !h.overdue:
		f.keepCommitted(a, h)
	case h.waits && !f.of(a.Job).claims(a, h):
		return f.wait(a, h)
	case h.strange && h.sender != noSender && a.FirstDelivery() && !h.sentBy(f.of(a.Job)): // this host may be about to hear of the canary
		return stage.PutBack(admit.Spread(0))
	}
	return nil
}

func (f feature) wait(a *stage.Attempt, h history) *stage.Answer {
	delay := min(max(h.waited/10, firstCheck), slowestCheck)
	f.note(a, h, delay)
	return &stage.Answer{Delay: admit.Spread(delay), Deferred: true}
}

// resume goes on with a message whose outcome a database has. No version may run it again, so only that outcome can end it.
func resume(ctx context.Context, a *stage.Attempt, steps stage.Steps) *stage.Answer {
	steps.Interrupter()()
	answer := steps.Run(ctx, a.Plugin)
	if answer == nil {
		a.Spare("", 0)
		a.Fail(stage.DeadLetter("a canary has committed the message, but the inbox no longer has its follow-up messages; " +
			"a replay makes its writes again"))
	}
	return answer
}

// keepCommitted spares such a message, whichever stage finds its outcome.
func (f feature) keepCommitted(a *stage.Attempt, h history) {
	delay := min(max(h.waited, firstCheck), slowestRepeat)
	a.Spare("", delay)
	stage.Note[last](&a.Notes).settled = func() {
		if a.Spared() {
			f.note(a, h, delay)
		} else {
			f.kept.Delete(a.Job)
		}
	}
}

// Kept says that messages of a job wait because of a canary.
type Kept struct {
	Job string
	// Serving is the digest of the version that cannot run them. It is "" if they are committed, and a broker or a result
	// backend refuses the rest.
	Serving string
	Since   time.Time
	until   time.Time // by then the message has come again, unless it has ended, or another host has it
}

func (t *Table) note(a *stage.Attempt, h history, delay time.Duration) {
	k := Kept{Job: a.Job, Since: a.Now.Add(-h.waited), until: a.Now.Add(delay + slowestCheck)}
	if !h.committed {
		k.Serving = a.Plugin.Digest()
	}
	t.kept.Store(a.Job, k)
}

// Kept returns the jobs of which this host has lately seen such a message.
func (t *Table) Kept() (all []Kept) {
	for job, found := range t.kept.Range {
		if k := found.(Kept); time.Now().Before(k.until) {
			all = append(all, k)
		} else {
			t.kept.CompareAndDelete(job, found)
		}
	}
	return all
}
