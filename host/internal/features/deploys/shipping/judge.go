package shipping

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// judge ends canaries. Each host judges a canary by the counts of all hosts. The first one whose change of the record succeeds
// has decided.
type judge struct {
	log     *slog.Logger
	store   *store
	claims  *claims
	records *records
	counts  *counting
	files   *pluginFiles
	jobs    *following
	hosts   *reporter
}

// verdict ends a canary.
type verdict struct {
	state  record.State
	reason string
	counts record.Counts
	by     catalog.Author
}

// isIdle reports whether a running canary needs no review now. The host that stores a count also judges by the sum. The other
// hosts look only now and then, in case that host has died.
func isIdle(j job) bool {
	_, unstored := j.canary.stage.Activity()
	open := j.canary.openAt.Load()
	return j.deployed && !unstored && !j.canary.refused() && open != nil && time.Since(*open) < reportAgain
}

// review stores this host's counts of a running canary, and ends the canary if it is time.
func (jd *judge) review(ctx context.Context, j job) error {
	j.canary.openAt.Store(nil)
	sum, err := jd.counts.storeMessages(ctx, j)
	if err != nil {
		return err
	}
	v := verdict{state: record.Rejected, counts: sum, by: catalog.Hosts}
	mainWorks := j.main == nil || j.main.serves.Load()
	switch state := j.record.Canary.Judge(sum); {
	case !j.deployed && jd.store != nil:
		v.reason = "the host now takes deploys from the store"
	case !j.deployed && !jd.records.hasHandler(j.record.Job):
		v.reason = "the job's file is gone, or cannot be loaded"
	case j.canary.refused() && mainWorks:
		_, why := j.canary.state()
		v.reason = refusedBy(jd.hosts.name, why)
	case state == record.Rejected:
		v.reason = fmt.Sprintf("%s failed on it", messages(sum.Failed))
	case state == record.Accepted:
		switch host, err := jd.hosts.lacking(ctx, j.record, j.deployed); {
		case err != nil || (host != nil && host.State == Loading):
			return err
		case host != nil:
			v.reason = refusedBy(host.Worker, host.Why)
		default:
			v.state = state
			v.reason = fmt.Sprintf("%s succeeded on it", messages(sum.Succeeded))
		}
	default:
		j.canary.openAt.Store(new(time.Now()))
		return nil
	}
	if err := jd.decide(ctx, j.record, j.deployed, v); !errors.Is(err, ErrConflict) { // else another host or a command was faster
		return err
	}
	return nil
}

func refusedBy(host, why string) string {
	return fmt.Sprintf("host %s refuses it: %s", host, drivers.Abridge(why, maxRefusal))
}

// endHangs interrupts the runs of a running canary that hang.
func (jd *judge) endHangs(ctx context.Context, j job) {
	c := j.canary
	if running, _ := c.stage.Activity(); !running {
		return
	}
	if time.Since(c.slowAt) > sharedChores {
		serving, _ := j.record.Version(j.record.Serving)
		used, err := jd.counts.usageOf(ctx, j.record.Job)
		if err == nil || c.slow == 0 { // review reports a store that fails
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

func (jd *judge) acceptByHand(ctx context.Context, r record.Record, deployed bool, token string) (Change, error) {
	switch host, err := jd.hosts.lacking(ctx, r, deployed); {
	case err != nil:
		return Change{}, fmt.Errorf("find out whether all hosts have loaded the canary: %w", err)
	case host != nil:
		return Change{}, fail(ErrConflict, "the canary of %s goes on, because host %s has not loaded it; see: guesthand versions %[1]s",
			r.Job, host.Worker)
	}
	return jd.decideByHand(ctx, r, deployed, record.Accepted, token)
}

func (jd *judge) decideByHand(ctx context.Context, r record.Record, deployed bool, state record.State, token string) (Change, error) {
	v := verdict{state: state, reason: "decided by " + token, counts: jd.counts.known(ctx, r, deployed), by: catalog.Operator}
	if err := jd.decide(ctx, r, deployed, v); err != nil {
		return Change{}, err
	}
	r.EndCanary(state, v.reason, v.counts, time.Now())
	return changeOf(r), nil
}

// decide ends the canary that runs in r. The error is ErrConflict if it has ended meanwhile.
func (jd *judge) decide(ctx context.Context, r record.Record, deployed bool, v verdict) (err error) {
	end := func(now *record.Record) error {
		if c := now.Running(); c == nil || c.ID != r.Canary.ID {
			return fail(ErrConflict, "the canary of %s has ended meanwhile", r.Job)
		}
		now.EndCanary(v.state, v.reason, v.counts, time.Now().UTC())
		return nil
	}
	switch {
	case deployed:
		err = jd.store.catalog.Change(ctx, r.Job, v.by, end)
	case v.state == record.Rejected:
		err = jd.records.history.change(ctx, r.Job, end)
	default:
		return jd.acceptFile(ctx, r, v)
	}
	if err == nil {
		jd.logVerdict(r, v)
	}
	jd.jobs.follow()
	return err
}

// acceptFile makes a canary the job's file, which ends the canary. If that fails, it rejects the canary.
func (jd *judge) acceptFile(ctx context.Context, r record.Record, v verdict) error {
	if v.by != catalog.Operator { // an operator's command has its claim
		release, err := jd.claims.claim(r.Job)
		if err != nil {
			return err
		}
		defer release()
	}
	if now := jd.records.history.get(r.Job); now.Revision != r.Revision {
		return fail(ErrConflict, "the canary of %s has ended meanwhile", r.Job)
	}
	version, _ := r.Version(r.Canary.Version)
	err := jd.files.restore(ctx, r.Job, version, origin{reason: v.reason, counts: v.counts})
	if err == nil {
		jd.logVerdict(r, v)
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	v.state = record.Rejected
	v.reason = "it could not take over: " + err.Error()
	return errors.Join(err, jd.decide(ctx, r, false, v))
}

func (jd *judge) logVerdict(r record.Record, v verdict) {
	log := jd.log.With(logkey.Job, r.Job, "version", r.Canary.Version, logkey.Reason, v.reason)
	if v.state == record.Accepted {
		log.Info("canary accepted")
	} else {
		log.Warn("canary rolled back", logkey.Error, v.counts.Error)
	}
}
