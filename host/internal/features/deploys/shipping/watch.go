package shipping

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// watcher follows the records, tells the other hosts how far this one has come, and has canaries judged.
type watcher struct {
	log   *slog.Logger
	jobs  *following
	hosts *reporter
	judge *judge
}

// run watches until ctx ends.
func (w *watcher) run(ctx context.Context) {
	failed := false
	for {
		w.jobs.follow()
		var errs []error
		if err := w.hosts.noticeLoss(ctx); err != nil && ctx.Err() == nil {
			errs = append(errs, err)
		}
		for _, name := range w.jobs.watchedNames() {
			if err := w.watchJob(ctx, name); err != nil {
				errs = append(errs, err)
			}
			if ctx.Err() != nil {
				return
			}
		}
		if len(errs) > 0 && !failed {
			w.log.Warn("could not report on a deploy or a canary, trying again", logkey.Error, errs[0])
		}
		failed = len(errs) > 0
		var again <-chan time.Time
		switch {
		case failed:
			again = time.After(troubleTick)
		case len(w.jobs.watchedNames()) > 0:
			again = time.After(tick)
		case w.hosts.last.isShown():
			again = time.After(checkReports)
		}
		select {
		case <-again:
		case <-w.jobs.wake:
		case <-ctx.Done():
			return
		}
	}
}

// watchJob does the work of run for one job, and ends the watch if nothing more will happen without a mark.
func (w *watcher) watchJob(ctx context.Context, name string) error {
	j := w.jobs.beginWatch(name)
	if j.record.Running() != nil {
		w.judge.endHangs(ctx, j)
	}
	now := w.hosts.reportOf(name, j)
	w.jobs.noteServed(ctx, name, j)
	told, err := w.hosts.tell(ctx, name, j, now)
	isKnown := err == nil
	if j.record.Running() != nil && !isIdle(j) {
		err = errors.Join(err, w.judge.review(ctx, j))
	}
	draining := now.State == Loading && j.record.Serving == 0
	w.jobs.endWatch(name, err != nil || draining || j.record.Running() != nil, func(j *job) {
		if isKnown {
			j.told = now
		}
		if told {
			j.toldAt = time.Now()
		}
	})
	return err
}
