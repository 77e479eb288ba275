package shipping

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/shipping/catalog"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/logkey"
)

// Each host judges a canary by the counts of all hosts. The first one whose change of the record succeeds has decided.

// verdict ends a canary.
type verdict struct {
	state  record.State
	reason string
	counts record.Counts
	by     catalog.Author
}

// judge stores this host's counts of a running canary, and ends the canary if it is time.
func (s *Shipper) judge(ctx context.Context, j job) error {
	sum, err := s.storeMessages(ctx, j)
	if err != nil {
		return err
	}
	v := verdict{state: record.Rejected, counts: sum, by: catalog.Hosts}
	mainWorks := j.main == nil || j.main.serves.Load()
	switch state := j.record.Canary.Judge(sum); {
	case !j.deployed && s.store != nil:
		v.reason = "the host now takes deploys from the store"
	case !j.deployed && !s.hasHandler(j.record.Job):
		v.reason = "the job's file is gone, or cannot be loaded"
	case j.canary.refused() && mainWorks:
		_, why := j.canary.state()
		v.reason = refusedBy(s.o.Name, why)
	case state == record.Rejected:
		v.reason = fmt.Sprintf("%s failed on it", messages(sum.Failed))
	case state == record.Accepted:
		switch host, err := s.lacking(ctx, j.record, j.deployed); {
		case err != nil || (host != nil && host.State == Loading):
			return err
		case host != nil:
			v.reason = refusedBy(host.Worker, host.Why)
		default:
			v.state = state
			v.reason = fmt.Sprintf("%s succeeded on it", messages(sum.Succeeded))
		}
	default:
		return nil
	}
	if err := s.decide(ctx, j.record, j.deployed, v); !errors.Is(err, ErrConflict) { // else another host or a command was faster
		return err
	}
	return nil
}

func refusedBy(host, why string) string {
	return fmt.Sprintf("host %s refuses it: %s", host, drivers.Abridge(why, maxRefusal))
}

// endHangs interrupts the runs of a running canary that hang.
func (s *Shipper) endHangs(ctx context.Context, j job) {
	c := j.canary
	if time.Since(c.slowAt) > sharedChores {
		serving, _ := j.record.Version(j.record.Serving)
		used, err := s.usageOf(ctx, j.record.Job)
		if err == nil || c.slow == 0 { // judge reports a store that fails
			c.slow = used[serving.Digest].Slow()
		}
		c.slowAt = time.Now()
	}
	c.stage.EndHangs(c.slow, time.Now())
}

func messages(n int) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprintf("%d messages", n)
}

// decide ends the canary that runs in r. The error is ErrConflict if it has ended meanwhile.
func (s *Shipper) decide(ctx context.Context, r record.Record, deployed bool, v verdict) (err error) {
	end := func(now *record.Record) error {
		if c := now.Running(); c == nil || c.ID != r.Canary.ID {
			return fail(ErrConflict, "the canary of %s has ended meanwhile", r.Job)
		}
		now.EndCanary(v.state, v.reason, v.counts, time.Now().UTC())
		return nil
	}
	switch {
	case deployed:
		err = s.store.catalog.Change(ctx, r.Job, v.by, end)
	case v.state == record.Rejected:
		err = s.history.change(ctx, r.Job, end)
	default:
		return s.acceptFile(ctx, r, v)
	}
	if err == nil {
		s.logVerdict(r, v)
	}
	s.follow()
	return err
}

// acceptFile makes a canary the job's file, which ends the canary. If that fails, it rejects the canary.
func (s *Shipper) acceptFile(ctx context.Context, r record.Record, v verdict) error {
	if v.by != catalog.Operator { // an operator's command has its claim
		release, err := s.claim(r.Job)
		if err != nil {
			return err
		}
		defer release()
	}
	if now := s.history.get(r.Job); now.Revision != r.Revision {
		return fail(ErrConflict, "the canary of %s has ended meanwhile", r.Job)
	}
	version, _ := r.Version(r.Canary.Version)
	err := s.restoreFiles(ctx, r.Job, version, origin{reason: v.reason, counts: v.counts})
	if err == nil {
		s.logVerdict(r, v)
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	v.state = record.Rejected
	v.reason = "it could not take over: " + err.Error()
	return errors.Join(err, s.decide(ctx, r, false, v))
}

func (s *Shipper) logVerdict(r record.Record, v verdict) {
	log := s.log.With(logkey.Job, r.Job, "version", r.Canary.Version, logkey.Reason, v.reason)
	if v.state == record.Accepted {
		log.Info("canary accepted")
	} else {
		log.Warn("canary rolled back", logkey.Error, v.counts.Error)
	}
}
