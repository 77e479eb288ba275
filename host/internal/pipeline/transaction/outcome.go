package transaction

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// outcome is what the inbox stores about a message that has succeeded or was merged.
type outcome struct {
	Format int `json:"format"`
	capability.Origin
	Output []byte     `json:"output,omitempty"`
	Sends  []followUp `json:"sends,omitempty"`
	// MergedInto is the id of a newer message that runs in place of this one.
	MergedInto   string `json:"merged_into,omitempty"`
	MergedTicket string `json:"merged_ticket,omitempty"` // the ticket of the newer message, if its result is kept
}

// The formats of an outcome. It has format 2 only if a stage has claimed one of its follow-up messages, because a host that knows
// only format 1 would send that as an ordinary message.
const (
	plainFormat   = 1
	claimedFormat = 2
)

type followUp struct {
	Queue     string         `json:"queue"`
	ID        string         `json:"id"`
	Job       string         `json:"job"`
	Key       string         `json:"key,omitempty"`
	Headers   drivers.Header `json:"headers,omitempty"`
	Payload   []byte         `json:"payload,omitempty"`
	NotBefore time.Time      `json:"not_before,omitzero"`
}

// commit commits the writes of a run that has succeeded, together with its outcome. If that fails, the run fails.
func commit(a *stage.Attempt, taken capability.Seat) {
	text, err := encodeOutcome(a)
	if err != nil {
		a.Fail(stage.SendFailed(abi.Limit, err.Error()))
		return
	}
	failure := taken.Commit(text)
	a.Committed = true // also after a failure, because the resource's answer may have been lost
	if failure == nil {
		return
	}
	end := stage.Ordinary(*failure)
	if failure.Cause == abi.Interrupted {
		end.Kind = policy.Blocked
	}
	a.Fail(end)
}

// encodeOutcome returns the outcome of a run, or nil if the run has neither a result nor follow-up messages. If the inbox
// stores the outcome, encodeOutcome also gives the follow-up messages the time of the commit.
func encodeOutcome(a *stage.Attempt) ([]byte, error) {
	if len(a.Result.Output)+len(a.FollowUps) == 0 {
		return nil, nil
	}
	o := outcome{Format: plainFormat, Origin: originOf(a), Output: a.Result.Output}
	now := time.Now().UTC()
	for i, m := range a.FollowUps {
		if m.Claimed {
			o.Format = claimedFormat
		}
		if a.Deduplicated { // one more nanosecond for each message keeps the messages of one run in order
			m.Headers.Set(merge.HeaderCommitted, now.Add(time.Duration(i)).Format(time.RFC3339Nano))
		}
		o.Sends = append(o.Sends, followUp{m.Queue, m.ID, m.Job, m.Key, m.Headers, m.Payload, m.NotBefore})
	}
	return json.Marshal(o)
}

// Resume ends a message whose outcome is in the inbox. The follow-up messages are sent again with the same ids, because the
// host that made the commit may have died before it sent them.
func Resume(ctx context.Context, a *stage.Attempt, text []byte) *stage.Answer {
	a.Deduplicated = true
	a.Committed = true
	if err := stored.Check("the committed outcome", text, claimedFormat); err != nil {
		return awaitResource(ctx, a, err)
	}
	var o outcome
	if len(text) > 0 {
		if err := json.Unmarshal(text, &o); err != nil {
			return stage.EndAs(stage.DeadLetter("the message was committed before, but its outcome cannot be read: " + err.Error()))
		}
	}
	if o.MergedInto != "" {
		return stage.EndAs(stage.Merged(ledger.Merged, o.MergedInto, o.MergedTicket))
	}
	resent := "true"
	if a.FirstDelivery() && a.Headers.Count(abi.HeaderReplays) == 0 {
		resent = merge.ResentForCopy
	}
	var followUps []stage.FollowUp
	for _, s := range o.Sends {
		if a.Queue.Host.Queues[s.Queue] == nil {
			return stage.EndAs(stage.DeadLetter(fmt.Sprintf(
				"the message was committed before, but its follow-up messages are for the queue %q, which the configuration lacks", s.Queue)))
		}
		m := drivers.Message{ID: s.ID, Job: s.Job, Key: s.Key, Headers: s.Headers.Clone(), Payload: s.Payload, NotBefore: s.NotBefore}
		m.Headers.Set(merge.HeaderResent, resent)
		followUps = append(followUps, stage.FollowUp{Queue: s.Queue, Message: m})
	}
	a.Queue.Log.Info("a message was committed before, and does not run again", logkey.Job, a.Job, logkey.ID, a.ID)
	a.FollowUps = followUps
	a.Result.Output = o.Output
	return stage.EndAs(stage.Success())
}
