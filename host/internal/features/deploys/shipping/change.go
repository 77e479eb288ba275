package shipping

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// Name says which version a user means. At most one field is set.
type Name struct {
	Any    string // a number, a label, or the beginning of a digest
	Number int
	Label  string
}

// Rollback makes a kept version serve. With the zero Name, Rollback ends a running canary, or else returns to the version that
// served before. token is the name of the caller's token.
func (s *Shipper) Rollback(ctx context.Context, job string, version Name, token string) (Change, error) {
	return s.run(ctx, job, func(ctx context.Context, r record.Record, deployed bool) (Change, error) {
		if version == (Name{}) && r.Running() != nil {
			return s.judge.decideByHand(ctx, r, deployed, record.Rejected, token)
		}
		v, err := find(r, version)
		if err != nil {
			return Change{}, err
		}
		if stateAfter(&r, v.Number) == record.Accepted {
			return s.judge.acceptByHand(ctx, r, deployed, token)
		}
		from := origin{reason: "a rollback by " + token + " has ended it", counts: s.counts.known(ctx, r, deployed)}
		if s.store == nil {
			return s.rollBackFiles(ctx, r, v, from)
		}
		if err := s.files.checkAdoption(r, deployed); err != nil {
			return Change{}, err
		}
		read := func(ctx context.Context) (_, _ []byte, _ error) { return s.contents.read(ctx, v) }
		check, err := s.try(ctx, job, v.Digest, r.Owner, read)
		if err != nil {
			return Change{}, err
		}
		return s.publisher.apply(ctx, r, deployed, func(next *record.Record) {
			now := time.Now().UTC()
			next.EndCanary(record.Rejected, from.reason, from.counts, now)
			next.Serve(next.Add(v), now)
			next.NoteCheck(v.Digest, check)
		})
	})
}

// stateAfter returns how a running canary ends if a version begins to serve.
func stateAfter(r *record.Record, serving int) record.State {
	if c := r.Running(); c != nil && c.Version == serving && serving != r.Serving { // a canary may differ only in its secrets
		return record.Accepted
	}
	return record.Rejected
}

func (s *Shipper) rollBackFiles(ctx context.Context, r record.Record, v record.Version, from origin) (Change, error) {
	if err := s.files.restore(ctx, r.Job, v, from); err != nil {
		return Change{}, err
	}
	if now := s.history.get(r.Job); now.Running() != nil { // the version was serving already
		if err := s.judge.decide(ctx, now, false, verdict{record.Rejected, from.reason, from.counts, catalog.Operator}); err != nil {
			return Change{}, err
		}
	}
	return changeOf(s.history.get(r.Job)), nil
}

// minDigest is how many digits of a digest name a version.
const minDigest = 6

// find returns the version that a user means.
func find(r record.Record, name Name) (record.Version, error) {
	if len(r.Versions) == 0 {
		return record.Version{}, errNoVersions(r.Job)
	}
	if name == (Name{}) {
		v, ok := r.Version(r.Previous())
		if !ok {
			return v, fail(drivers.ErrNotFound, "no earlier version of %s has served; see: guesthand versions %[1]s", r.Job)
		}
		return v, nil
	}
	var found []record.Version
	var readings []string
	for _, v := range r.Versions {
		if how := name.fits(v); how != "" {
			found = append(found, v)
			readings = append(readings, fmt.Sprintf("version %d by its %s", v.Number, how))
		}
	}
	text := cmp.Or(name.Any, name.Label, strconv.Itoa(name.Number))
	switch len(found) {
	case 0:
		return record.Version{}, fail(drivers.ErrNotFound, "%s has no version %.100q; name a number, a label,"+
			" or at least %[3]d digits of a digest from: guesthand versions %[1]s", r.Job, text, minDigest)
	case 1:
		return found[0], nil
	}
	remedy := "--number or --label"
	if name.Label != "" {
		remedy = "--number"
	}
	return record.Version{}, fail(drivers.ErrInvalid, "%.100q fits several versions of %s: %s; say which you mean with %s",
		text, r.Job, strings.Join(readings, ", "), remedy)
}

// fits returns what of a version the name fits, or "".
func (n Name) fits(v record.Version) string {
	number, _ := strconv.Atoi(n.Any) // 0 if it is not a number; versions are numbered from 1
	switch {
	case v.Number == cmp.Or(n.Number, number):
		return "number"
	case v.HasLabel(cmp.Or(n.Label, n.Any)):
		return "label"
	case len(n.Any) >= minDigest && strings.HasPrefix(v.Digest, n.Any):
		return "digest"
	}
	return ""
}

func errNoVersions(job string) error {
	return fail(drivers.ErrNotFound, "this host has no version of a job %s; the dashboard and GET /v1/handlers list the handlers", job)
}

// Decide accepts or rejects the running canary of a job. If id is not "", it must be that canary's.
func (s *Shipper) Decide(ctx context.Context, job, id string, accept bool, token string) (Change, error) {
	if accept {
		if err := s.awaitLoads(ctx, job); err != nil {
			return Change{}, err
		}
	}
	return s.run(ctx, job, func(ctx context.Context, r record.Record, deployed bool) (Change, error) {
		switch c := r.Canary; {
		case c == nil:
			return Change{}, fail(drivers.ErrNotFound, "%s has no canary; begin one with: guesthand deploy FILE --canary 10%%", job)
		case c.State != record.Running:
			return Change{}, fail(ErrConflict, "the canary of %s has ended already, and was %s: %s", job, c.State, c.Reason)
		case id != "" && id != c.ID:
			return Change{}, fail(ErrConflict, "that canary of %s has ended, and another one runs now", job)
		case !accept:
			return s.judge.decideByHand(ctx, r, deployed, record.Rejected, token)
		}
		return s.judge.acceptByHand(ctx, r, deployed, token)
	})
}

// loadBudget is how long the acceptance of a canary waits for the hosts that load it.
const loadBudget = 2 * time.Minute

// awaitLoads waits until no host is loading the job's canary. It does not claim the job, so a rejection works meanwhile.
func (s *Shipper) awaitLoads(ctx context.Context, job string) error {
	if err := cmp.Or(checkJob(job), s.records.admitKnown(job, scopeIn(ctx), admit)); err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < loadBudget; {
		r, deployed := s.records.of(job)
		if r.Running() == nil {
			break
		}
		if host, err := s.hosts.lacking(ctx, r, deployed); err != nil || host == nil || host.State != Loading {
			break // Decide asks again, and reports an error
		}
		if !clock.Sleep(ctx, tick/2) {
			return ctx.Err()
		}
	}
	return nil
}

// Removal says what Remove removes.
type Removal struct {
	// Values also deletes what the handler has stored, after its last run has ended on all hosts. The values of a plan's
	// handler are always deleted.
	Values bool
	// UseFile removes only the deployed versions, so that each host serves the job's file again.
	UseFile bool
	Token   string // the name of the caller's token
	// ByCustomer is true if that token is limited to one customer.
	ByCustomer bool
}

// Remove ends a job. Of its versions, only those stay that durable messages may need.
func (s *Shipper) Remove(ctx context.Context, job string, how Removal) (Change, error) {
	if how.UseFile && how.Values {
		return Change{}, fail(drivers.ErrInvalid, "the values cannot be deleted while the job's file goes on using them")
	}
	scope := scopeIn(ctx)
	return s.run(ctx, job, func(ctx context.Context, r record.Record, deployed bool) (Change, error) {
		if err := s.checkRemoval(r, deployed, how, scope); err != nil {
			return Change{}, err
		}
		counts := s.counts.known(ctx, r, deployed)
		end := func(next *record.Record) {
			now := time.Now().UTC()
			next.EndCanary(record.Rejected, "the job was removed by "+how.Token, counts, now)
			next.Serve(0, now)
			next.UsesFile = how.UseFile
			next.Checks = nil
			s.counts.trim(ctx, next, 0)
			if next.Owner.Exists() {
				next.Owner.Secrets, next.Owner.OwnRemoval = nil, how.ByCustomer
				next.Owner.Removed = cmp.Or(s.Owners.Of(job).Removed, now) // a second removal ends nothing
				next.Versions = nil
				next.Canary = nil // its error may quote a message
			}
			if how.UseFile {
				next.Owner = ownership.Owner{}
			}
		}
		var err error
		if s.store != nil {
			_, err = s.publisher.apply(ctx, r, deployed, end)
		} else if err = s.files.remove(ctx, job); err == nil {
			err = s.history.change(ctx, job, func(next *record.Record) error { end(next); return nil })
		}
		switch {
		case err != nil || how.UseFile:
		case r.Owner.Exists():
			err = s.removeValues(ctx, job, r.Owner.Bucket())
		case how.Values:
			err = s.removeValues(ctx, job, "")
		}
		return Change{Job: job, Warning: s.warnOfSchedules(job, how)}, err
	})
}

// warnOfSchedules returns "" unless a schedule goes on sending messages to a job that is removed.
func (s *Shipper) warnOfSchedules(job string, how Removal) string {
	var names []string
	c := s.config()
	for name, schedule := range c.Schedules {
		if q := c.Queues[schedule.Queue]; q.Route(schedule.Job) == job {
			names = append(names, "[schedules."+name+"]")
		}
	}
	if len(names) == 0 || how.UseFile {
		return ""
	}
	slices.Sort(names)
	return fmt.Sprintf("%s still gets messages from %s, which will become dead letters; remove that from config.toml, and reload",
		job, strings.Join(names, ", "))
}

func (s *Shipper) checkRemoval(r record.Record, deployed bool, how Removal, scope ownership.Scope) error {
	troubled := s.store != nil && slices.ContainsFunc(s.store.catalog.Troubles(), func(t catalog.Trouble) bool { return t.Job == r.Job })
	_, configured := s.config().Handlers[r.Job]
	known := r.Revision != 0 || s.files.has(r.Job) || troubled || (configured && how.Values)
	switch {
	case how.UseFile && !deployed && !troubled:
		return fail(drivers.ErrNotFound, "the store has no deployed version of %s, so its file counts already", r.Job)
	case !known:
		return errNoVersions(r.Job)
	case !scope.Covers(r.Owner): // a job without a record can still have a file or values
		return outside(scope, r.Job)
	case how.UseFile && r.Owner.Exists() && (r.Serving != 0 || scope.Limited()):
		return fail(ErrRefused, "%s belongs to plan %s; first remove it, and then return to its file with a token without a limit",
			r.Job, r.Owner.Plan)
	}
	return nil
}

// drainBudget is how long the removal of values waits for the job's last runs.
const drainBudget = time.Minute

func (s *Shipper) removeValues(ctx context.Context, job, bucket string) error {
	s.jobs.follow()
	waiting, cancel := context.WithTimeout(ctx, drainBudget)
	defer cancel()
	for {
		user, err := s.hosts.userOf(waiting, job)
		if err == nil && user == "" {
			break
		}
		if err == nil {
			err = fail(ErrConflict, "host %s may still run it", user)
		}
		if !clock.Sleep(waiting, tick/2) {
			return fmt.Errorf("%s is removed, but its values stay until you remove it again: %w", job, err)
		}
	}
	if err := s.clearValues(ctx, job, bucket); err != nil {
		return fmt.Errorf("%s is removed, but not all of its values: %w", job, err)
	}
	return nil
}
