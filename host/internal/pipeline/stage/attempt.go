package stage

import (
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tracing"
)

// Attempt is what the worker and the stages know about one delivery of a message. One goroutine uses it at a time. The
// worker reuses it for another delivery after Stage.Settled, so a stage must not keep it.
//
// If the waiting room holds the message for a while, the attempt begins again with Stage.Arrive.
type Attempt struct {
	*drivers.Delivery
	Queue *Queue
	Lease Lease
	// Job is the name of the handler that the queue routes the message to. Delivery.Job is the name that the message has.
	Job string
	// Now is when the attempt began.
	Now time.Time
	// Facts and Policy are what package policy gets besides the End. Policy is zero until the handler is known.
	Facts  policy.Message
	Policy policy.Policy

	// Plugin is the handler's current version, and Handler its settings. Both are nil while the handler is not known.
	Plugin  *plugindir.Plugin
	Handler *config.Handler
	// Digest identifies the module that runs the message.
	Digest string

	// Tentative is true during a run that is discarded if it fails. Stages then keep what the next run needs.
	Tentative bool
	// Canary is the value of abi.HeaderCanary for the messages that the run sends to its own handler, or "". See Sign.
	Canary string
	// Repeated is true after a run was discarded. The next run must find what that one has left outside, as after a redelivery.
	Repeated bool
	// Discarded is the Digest of that run.
	Discarded string
	// Input is what the run gets. The worker fills it before Stage.BeforeRun.
	Input engine.Input
	// Result is zero if there was no run. A stage that knows the output of an earlier run sets Result.Output.
	Result engine.Result
	// RunHeaders are the message's headers as the run saw them, with the trace context of the run.
	RunHeaders drivers.Header
	// Trace is nil if the message is not traced.
	Trace *tracing.Message

	// FollowUps are the messages that must be sent before the attempt can be settled.
	FollowUps []FollowUp
	// Batch is "" unless the handler is still running, and sends FollowUps at once. It then differs for each such batch.
	Batch string
	// KeepState is true if the next run gets the state that this run has written.
	KeepState bool
	// MustRun is true if a stage needs the message's own run, so that it cannot be merged into another message.
	MustRun bool
	// TreeCancelled reports whether the tree with a mark was cancelled. It is nil while none was.
	TreeCancelled func(mark string) bool
	// Deduplicated is true if a database lets only one of the messages with this Fingerprint succeed.
	Deduplicated bool
	// Committed is true if a database may have committed the run. The follow-up messages must then be sent, so a
	// cancellation no longer ends the message.
	Committed bool
	// RecheckAfter, unless it is 0, shortens the delay at the broker, so that a stage can look at the message again.
	RecheckAfter time.Duration
	// Removed is true if the message was cancelled while it waited at the broker, which has removed it. Such an attempt
	// has no lease, and passes only Stage.Persist and the functions after it.
	Removed bool
	// Finished is true when the broker has confirmed that the message will not come again.
	Finished bool

	// Notes has the stages' own values until the attempt begins again. DeliveryNotes lasts for the whole delivery.
	Notes, DeliveryNotes Notes

	customer      string
	knowsCustomer bool
	// sent has what the run has sent and opened, or is nil. Only Stage.Publish writes it.
	sent *ledger.Links

	needs    needs
	needless *Answer
	end      End
	decision policy.Decision
	decided  bool // decision belongs to end
	sparing  sparing
	pinned   string // see PinNote
}

// Lease tells whether this host still has a delivery. Its methods may be called concurrently, also after the attempt.
type Lease interface {
	// Lost reports whether the worker has noticed that the lease has ended.
	Lost() bool
	// Lasts reports whether the lease still lasts. Unlike Lost, it also reads the clock.
	Lasts(now time.Time) bool
	// Cancelled reports whether an operator has cancelled the message.
	Cancelled() bool
}

// FollowUp is a message that a handler sends, with its final id and headers.
type FollowUp struct {
	Queue string
	drivers.Message
	// Delay is the delay that the handler asked for. Message.NotBefore already includes it.
	Delay time.Duration
	// Claimed is true if a stage at BeforeCommit will publish the message, which then must not be sent as an ordinary one.
	Claimed bool
}

// Restart forgets everything except DeliveryNotes.
func (a *Attempt) Restart() {
	notes, deliveryNotes := a.Notes.emptied(), a.DeliveryNotes
	*a = Attempt{} // clearing is much cheaper than copying a literal with fields
	a.Notes, a.DeliveryNotes = notes, deliveryNotes
}

// forgetRun prepares the attempt for another run.
func (a *Attempt) forgetRun() {
	a.Repeated = true
	a.Discarded = a.Digest
	a.Canary = ""
	a.Input = engine.Input{}
	a.Result = engine.Result{}
	a.KeepState = false
	a.sent = nil
	a.Notes = a.Notes.emptied()
	a.Fail(End{})
}

// Clear forgets everything, so that the attempt can serve another delivery.
func (a *Attempt) Clear() {
	a.DeliveryNotes = a.DeliveryNotes.emptied()
	a.Restart()
}

// End returns how the attempt has ended so far. Change it only with SetEnd or Fail.
func (a *Attempt) End() *End { return &a.end }

// SetEnd replaces the attempt's End. NoReply and the merge of the previous End are kept, because they describe other deliveries,
// and stay true however this attempt ends.
func (a *Attempt) SetEnd(end End) {
	end.NoReply = end.NoReply || a.end.NoReply
	if end.MergedInto == "" {
		end.MergedInto = a.end.MergedInto
		end.MergedTicket = a.end.MergedTicket
	}
	a.end = end
	a.decided = false
}

// Fail replaces the End of a run, and drops the run's follow-up messages.
func (a *Attempt) Fail(end End) {
	a.SetEnd(end)
	a.FollowUps = nil
}

// Decision returns the policy's decision for the attempt's current End. All calls for one End return the same decision.
func (a *Attempt) Decision() policy.Decision {
	if !a.decided {
		a.decide() // a function of its own, so that the compiler inlines the rest
	}
	return a.decision
}

func (a *Attempt) decide() {
	now := a.Now
	if !Succeeded(a.end.End) { // the decision for a success does not depend on the time
		now = time.Now()
	}
	a.decision = policy.Conclude(&a.end.Ending, &a.Facts, &a.Policy, now, rand.Float64)
	a.decided = true
	a.spareIfAsked()
}

// Needless returns what a Rule returns for a message that needs no run. The worker then carries out the answer.
func (a *Attempt) Needless(why admit.Reason, answer *Answer) *admit.Wait {
	a.needless = answer
	return &admit.Wait{Why: why, Needless: true}
}

// NeedlessAnswer returns the answer that a Rule has given to Needless. If the rule has only set admit.Wait.Needless, the message
// is acknowledged, with the rule's reason as its outcome.
func (a *Attempt) NeedlessAnswer(why admit.Reason) *Answer {
	if a.needless != nil {
		return a.needless
	}
	return EndAs(End{Ending: policy.Ending{Kind: policy.Needless}, Name: string(why)})
}

// FirstDelivery reports whether no host has had the message before, and this attempt has not discarded a run.
func (a *Attempt) FirstDelivery() bool {
	return !a.Redelivered && !a.Repeated && a.Carry.Attempt() == 1
}

// Settings returns Handler, or what the configuration says about the job if the handler is not known. A reload may then
// change the settings between two calls, so a caller reads them once.
func (a *Attempt) Settings() *config.Handler {
	if a.Handler != nil {
		return a.Handler
	}
	h := a.Queue.Host.Config().Handlers[a.Job]
	return &h
}

// Fingerprint is the same for all deliveries and copies of a message. It covers the payload, because producers may use an id twice.
// Databases and buckets store it, so its computation must not change.
func (a *Attempt) Fingerprint() []byte {
	h := sha256.New()
	for _, part := range [][]byte{[]byte(a.Queue.Name), []byte(a.Delivery.Job), []byte(a.ID), a.Payload} {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		h.Write(part)
	}
	return h.Sum(nil)
}

// Notes has the values that stages keep with an attempt, at most one of each type. A stage uses an unexported type, so no
// other stage can reach its value.
type Notes []any

// Find returns the value of type T, or nil if there is none.
func Find[T any](notes Notes) *T {
	for _, note := range notes {
		if value, ok := note.(*T); ok {
			return value
		}
	}
	return nil
}

// Note returns the value of type T. If there is none, Note adds a zero value.
func Note[T any](notes *Notes) *T {
	value := Find[T](*notes)
	if value == nil {
		value = new(T)
		*notes = append(*notes, value)
	}
	return value
}

func (n Notes) emptied() Notes {
	clear(n)
	return n[:0]
}
