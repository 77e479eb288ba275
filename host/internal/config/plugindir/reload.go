package plugindir

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
)

// reconfigureWait is how long Reconfigure waits for slow modules.
const reconfigureWait = 10 * time.Second

// Reconfigure applies a new configuration, which Options.Config must already return. It loads
// handlers again if their effective settings changed, and retries refused versions. A crowded directory
// does not retry a failed start whose settings are the same. Run must be running.
//
// It returns one error for each job whose settings could not be applied; such a job keeps its old
// settings. Loads that take longer than reconfigureWait, and files that are being written, are left
// to Run.
func (d *Directory) Reconfigure(ctx context.Context) []error {
	unchanged := d.unchangedJobs()
	d.mu.Lock()
	d.epoch++
	for name, j := range d.jobs {
		if was, ok := unchanged[j]; ok && j.triedEpoch == d.epoch-1 && !j.loading && was == j.concluded {
			j.triedEpoch = d.epoch
		} else {
			d.publish(name) // a refused version becomes a loading one
		}
	}
	d.signalLocked()
	d.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, reconfigureWait)
	defer cancel()
	d.wait(ctx, 0)
	var errs []error
	for _, s := range d.Status() {
		if s.err != nil && !s.Pending && !s.fileless {
			errs = append(errs, fmt.Errorf("plugin %s: %w", s.Job, s.err))
		}
	}
	return errs
}

// failedStart is the error of a version whose settings are valid, with these settings.
type failedStart struct {
	error
	source   *source
	resolved config.Resolved
}

func (f *failedStart) Unwrap() error { return f.error }

// unchangedJobs returns the jobs whose last load would end the same with the current configuration, each with the value of
// job.concluded for which that holds. It reads neither modules nor sidecars.
func (d *Directory) unchangedJobs() map[*job]int {
	type last struct {
		job       *job
		concluded int
		serving   *Plugin
		failed    *failedStart
	}
	d.mu.Lock()
	all := make([]last, 0, len(d.jobs))
	crowded := d.crowdedLocked()
	for _, j := range d.jobs {
		failed, _ := errors.AsType[*failedStart](j.err)
		mayNeedRepair := j.isLoaded() && j.serving.handler.Durable != nil // see keep
		switch {
		case failed != nil && crowded && failed.source.stamp.same(j.seen):
			all = append(all, last{job: j, concluded: j.concluded, failed: failed})
		case j.err == nil && j.wakeErr == nil && j.serving != nil && !mayNeedRepair:
			all = append(all, last{job: j, concluded: j.concluded, serving: j.serving})
		}
	}
	d.mu.Unlock()
	unchanged := make(map[*job]int, len(all))
	for _, l := range all {
		if l.failed != nil {
			r, err := d.settings(l.job.name, l.failed.source)
			if err == nil && reflect.DeepEqual(r, l.failed.resolved) {
				unchanged[l.job] = l.concluded
			}
		} else if r, err := d.settings(l.job.name, l.serving.source); err == nil && l.serving.has(r) {
			unchanged[l.job] = l.concluded
		}
	}
	return unchanged
}

// has reports whether the Plugin has exactly these settings.
func (p *Plugin) has(r config.Resolved) bool {
	sameKind := r.AutoInstances == (p.version.config.Instances == "")
	return sameKind && reflect.DeepEqual(&p.handler, &r.Handler) && slices.Equal(p.warnings, r.Warnings)
}
