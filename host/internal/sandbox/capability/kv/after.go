package kv

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// A run does not know what becomes of its message: the host may overrule its outcome, end it at its deadline, or fail to commit
// it. So a value that describes the message, such as the lock of a unique job, must be changed by the host. The run says which
// change follows each verdict, and package kvstage makes the changes.

// The target of both calls is `VERDICTS KEY`, with commas between the verdicts.
var (
	putAfter    = &capability.Op{Name: "kv_put_after", Effect: capability.Deferred}
	expireAfter = &capability.Op{Name: "kv_expire_after", Effect: capability.Deferred}
)

// Verdict is what becomes of a message after a run.
type Verdict string

// The verdicts.
const (
	Success Verdict = "success"
	Retry   Verdict = "retry" // the message will run again, for whatever reason
	Dead    Verdict = "dead"  // the message has ended without a success
)

// Change is a change of one value.
type Change struct {
	Key   string
	Value []byte
	TTL   time.Duration
	// Expires is false if Value is stored. Otherwise Value is what the key must have, and the change gives it the lifetime TTL,
	// or deletes it if TTL is 0.
	Expires bool
}

// Planner is a bucket that takes the changes which follow a verdict. Other buckets, such as that of a replay, ignore them.
type Planner interface {
	// Plan replaces an earlier change of the same key for the same verdict.
	Plan(Verdict, Change)
}

// The most that one run may plan: the number of calls, and the size of one value in bytes.
const (
	maxPlanned     = 100_000
	maxPlannedSize = 1 << 10
)

// MaxPlannedInPlan returns Grant.MaxPlanned for a customer's handler that may send so many messages. The host makes the changes
// after the run, where no timeout holds. Libraries plan a few changes for each unique job that a run sends.
func MaxPlannedInPlan(sends int) int { return min(max(1000, 4*sends), maxPlanned) }

// plan is what one call asks for.
type plan struct {
	verdicts []Verdict
	key      string
}

// admitPlan returns the key that the call is for.
func (s *session) admitPlan(x *capability.Exchange) (key string, err error) {
	names, key, _ := strings.Cut(x.Target, " ")
	p := plan{key: key}
	for name := range strings.SplitSeq(names, ",") {
		verdict := Verdict(name)
		if !slices.Contains([]Verdict{Success, Retry, Dead}, verdict) || slices.Contains(p.verdicts, verdict) {
			return "", fmt.Errorf("%w: the target begins with success, retry or dead, or several of them with commas", capability.ErrMalformed)
		}
		p.verdicts = append(p.verdicts, verdict)
	}
	if w, isWorker := s.run.(capability.Worker); isWorker && w.Side() == capability.InBackground {
		return "", capability.ErrSkipped
	}
	if len(x.Body) > maxPlannedSize || s.planned >= s.mayPlan {
		return "", fmt.Errorf("%w: a run can plan %d changes of up to %d bytes", capability.ErrTooLarge, s.mayPlan, maxPlannedSize)
	}
	x.Own = p
	return key, nil
}

func (s *session) plan(x *capability.Exchange) error {
	planner, ok := s.run.Bucket().(Planner)
	if !ok {
		return nil
	}
	p := x.Own.(plan)
	size := drivers.MaxKey + len(x.Body)
	if err := x.Keep(size); err != nil {
		return err
	}
	s.planned++
	s.held += size
	change := Change{Key: p.key, Value: bytes.Clone(x.Body), TTL: x.TTL, Expires: x.Op == expireAfter}
	for _, verdict := range p.verdicts {
		planner.Plan(verdict, change)
	}
	return nil
}

// Renew implements capability.Renewer.
func (s *session) Renew() {
	s.run.Drop(s.held)
	s.held = 0
	s.planned = 0
}
