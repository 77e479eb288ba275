package stage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// List is the stages of a worker, in order. Its methods call the function of the same name in each stage that the attempt needs.
type List []Stage

// Check refuses a list in which a function would never be called.
func (l List) Check() error {
	if len(l) > maxStages {
		return fmt.Errorf("%d stages, but a worker takes at most %d", len(l), maxStages)
	}
	works := func(s Stage) bool { return s.Work != nil }
	if first := slices.IndexFunc(l, works); first >= 0 && slices.ContainsFunc(l[first+1:], works) {
		return errors.New("two stages have the function Work, but only one can choose the version of a handler; use Run or BeforeRun")
	}
	return nil
}

// Arrive returns the first answer of Stage.Arrive, or nil.
func (l List) Arrive(ctx context.Context, a *Attempt) *Answer {
	for i := range l {
		if l[i].Arrive == nil || (l[i].Headers != nil && a.needs.selected && !a.needs.named.has(i)) {
			continue
		}
		if answer := l[i].Arrive(ctx, a); answer != nil {
			return answer
		}
	}
	return nil
}

// BeforeAdmission returns the first answer of Stage.BeforeAdmission, or nil.
func (l List) BeforeAdmission(ctx context.Context, a *Attempt) *Answer {
	for s := range l.without(a.needs.skipped) {
		if s.BeforeAdmission == nil {
			continue
		}
		if answer := s.BeforeAdmission(ctx, a); answer != nil {
			return answer
		}
	}
	return nil
}

// Work calls Stage.Work. If no stage has that function, it runs the message on Attempt.Plugin.
func (l List) Work(ctx context.Context, a *Attempt, steps Steps) *Answer {
	for i := range l {
		if l[i].Work != nil {
			return l[i].Work(ctx, a, steps)
		}
	}
	return steps.Run(ctx, a.Plugin)
}

// Mark returns the answer of the first Stage.Mark, or "".
func (l List) Mark(a *Attempt, h *config.Handler) string {
	for i := range l {
		if l[i].Mark != nil {
			return l[i].Mark(a, h)
		}
	}
	return ""
}

// BeforeRun returns the first answer of Stage.BeforeRun, or nil.
func (l List) BeforeRun(ctx context.Context, a *Attempt) *Answer {
	for s := range l.without(a.needs.skipped) {
		if s.BeforeRun == nil {
			continue
		}
		if answer := s.BeforeRun(ctx, a); answer != nil {
			return answer
		}
	}
	return nil
}

// Recall returns the first answer of Stage.Recall, or nil.
func (l List) Recall(ctx context.Context, a *Attempt) *Answer {
	for s := range l.without(0) {
		if s.Recall == nil {
			continue
		}
		if answer := s.Recall(ctx, a); answer != nil {
			return answer
		}
	}
	return nil
}

// Wrap returns a Runner that passes through all stages, and then calls run.
func (l List) Wrap(run Runner) Runner {
	for _, s := range slices.Backward(l) {
		if s.Run != nil {
			run = s.Run(run)
		}
	}
	return run
}

// AfterRun calls each Stage.AfterRun.
func (l List) AfterRun(a *Attempt) {
	for s := range l.without(a.needs.skipped) {
		if s.AfterRun != nil {
			s.AfterRun(a)
		}
	}
}

// Discard calls each Stage.Discard, and then removes the run from the attempt.
func (l List) Discard(a *Attempt) {
	for i := range l {
		if l[i].Discard != nil {
			l[i].Discard(a)
		}
	}
	a.forgetRun()
}

// Publish calls each Stage.Publish, the last one first, and stops at the first error.
func (l List) Publish(ctx context.Context, a *Attempt) error {
	for i := len(l) - 1; i >= 0; i-- {
		if l[i].Publish == nil {
			continue
		}
		if err := l[i].Publish(ctx, a); err != nil {
			return err
		}
	}
	return nil
}

// Persist calls each Stage.Persist. If a stage fails, the End that it returns becomes the attempt's End, so the later stages
// store what follows from the new End.
func (l List) Persist(a *Attempt) {
	for s := range l.without(a.needs.skipped) {
		if s.Persist == nil {
			continue
		}
		failure := s.Persist(a)
		if failure != nil {
			a.SetEnd(*failure)
			a.KeepState = false
		}
	}
}

// PersistFinal is Persist for an End that no stage can replace. It stops at the first stage that fails, and reports whether
// all stages have succeeded.
func (l List) PersistFinal(a *Attempt) bool {
	for s := range l.without(a.needs.skipped) {
		if s.Persist != nil && s.Persist(a) != nil {
			return false
		}
	}
	return true
}

// BeforeSettle calls each Stage.BeforeSettle, and returns the errors by attempt. An attempt for which one stage has failed is
// not shown to the later stages. The slice finishing is overwritten.
func (l List) BeforeSettle(finishing []*Attempt, deadline time.Time) (failed map[*Attempt]error) {
	skipped := ^set(0)
	for _, a := range finishing {
		skipped &= a.needs.skipped
	}
	for s := range l.without(skipped) {
		if s.BeforeSettle == nil || len(finishing) == 0 {
			continue
		}
		for k, err := range s.BeforeSettle(finishing, deadline) {
			if err == nil {
				continue
			}
			if failed == nil {
				failed = map[*Attempt]error{}
			}
			failed[finishing[k]] = err
		}
		if failed != nil {
			finishing = slices.DeleteFunc(finishing, func(a *Attempt) bool { return failed[a] != nil })
		}
	}
	return failed
}

// MaskLog passes a log through each Stage.MaskLog.
func (l List) MaskLog(h *config.Handler, d *drivers.Delivery, log string) string {
	for i := 0; i < len(l) && log != ""; i++ {
		if l[i].MaskLog != nil {
			log = l[i].MaskLog(h, d, log)
		}
	}
	return log
}

// Describe passes a row through each Stage.Describe.
func (l List) Describe(a *Attempt, row *ledger.Row) {
	for s := range l.without(a.needs.skipped) {
		if s.Describe != nil {
			s.Describe(a, row)
		}
	}
}

// Settled calls each Stage.Settled.
func (l List) Settled(a *Attempt) {
	for s := range l.without(a.needs.skipped) {
		if s.Settled != nil {
			s.Settled(a)
		}
	}
}
