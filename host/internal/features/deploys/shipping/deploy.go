package shipping

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// Bounds and defaults of an Upload.
const (
	MaxLabel   = 200      // bytes
	MaxSidecar = 64 << 10 // bytes
	// DefaultSuccesses and DefaultFailures are for callers whose users do not name these numbers of a canary.
	DefaultSuccesses = 100
	DefaultFailures  = 3
	maxPatience      = 7 * 24 * time.Hour
)

// Upload is a new version of a job.
type Upload struct {
	Job    string
	Module io.Reader
	// Sidecar is nil if the version keeps the sidecar of the serving one, and empty if it has none. It cannot grant access
	// beyond a plan.
	Sidecar []byte
	Token   string // the name of the deployer's token
	Label   string
	// Canary is nil if the version takes over at once.
	Canary *record.Rules
	// Plan and Customer are "" if the job keeps the ones that it has. Secrets replace the job's secrets of the same names,
	// with a canary only when that takes over.
	Plan, Customer string
	Secrets        config.Secrets

	// base is the version that must still serve, or 0.
	base int
}

func (u Upload) origin() origin { return origin{token: u.Token, label: u.Label} }

// Validate checks all fields but Module. The error is drivers.ErrInvalid.
func (u Upload) Validate() error {
	switch c := u.Canary; {
	case len(u.Label) > MaxLabel || !utf8.ValidString(u.Label) || strings.ContainsFunc(u.Label, unicode.IsControl):
		return fail(drivers.ErrInvalid, "a label is one line of text with at most %d bytes", MaxLabel)
	case len(u.Sidecar) > MaxSidecar:
		return fail(drivers.ErrInvalid, "the sidecar has more than %d bytes", MaxSidecar)
	case c != nil && !(c.Percent > 0 && c.Percent <= 100):
		return fail(drivers.ErrInvalid, "a canary's share is more than 0%% and at most 100%%, not %v%%", c.Percent)
	case c != nil && (c.Successes < 0 || c.Failures < 0):
		return fail(drivers.ErrInvalid, "the successes and failures of a canary cannot be negative; 0 leaves the decision to you")
	case c != nil && (c.PatienceMS < 0 || c.PatienceMS > int(maxPatience.Milliseconds())):
		return fail(drivers.ErrInvalid, "the patience of a canary is between 1 millisecond and 7 days")
	case u.Plan != "" && !config.ValidJob(u.Plan):
		return fail(drivers.ErrInvalid, "%.100q is not the name of a plan, which has only a-z, 0-9, _ and -", u.Plan)
	}
	if err := config.CheckCustomer(u.Customer); err != nil && u.Customer != "" {
		return fail(drivers.ErrInvalid, "%.100q %v", u.Customer, err)
	}
	return cmp.Or(checkJob(u.Job), SecretChange{Set: u.Secrets}.Validate())
}

// Deploy starts a version once on this host, and then makes it serve, or makes it a canary. It returns when the change is
// stored; Versions tells when all hosts have followed. An error of u.Module is returned as it is.
func (s *Shipper) Deploy(ctx context.Context, u Upload) (Change, error) {
	ended, err := s.startDeploy(u, scopeIn(ctx), false)
	if err != nil {
		return Change{}, err
	}
	return await(ctx, ended)
}

// DeployLater is Deploy for a version that takes over at once. It returns when the module has arrived, and the Status of Plugins
// tells how the deploy ends.
func (s *Shipper) DeployLater(u Upload, scope ownership.Scope) error {
	if s.store == nil { // a later module then takes the place of one that is still being loaded
		if r, _ := s.records.of(u.Job); r.Running() != nil {
			return checkDeploy(u, r)
		}
		_, err := s.Plugins.InstallUpload(u.Job, plugindir.Upload{Module: u.Module, Note: u.origin()})
		return s.files.explainWrite(err)
	}
	_, err := s.startDeploy(u, scope, true)
	return err
}

// spooled is an upload whose module waits in a file.
type spooled struct {
	Upload
	file, digest string
	size         int64
}

// startDeploy begins a deploy. If unattended is true, nothing else tells the deployer of an error, so Status shows each one.
func (s *Shipper) startDeploy(u Upload, scope ownership.Scope, unattended bool) (<-chan outcome, error) {
	if err := u.Validate(); err != nil {
		return nil, err
	}
	if err := s.records.admitKnown(u.Job, scope, s.records.admitNew); err != nil {
		return nil, err
	}
	up, err := s.uploads.spool(u)
	if err != nil {
		return nil, err
	}
	expected := s.Plugins.Expect(u.Job, !unattended)
	last := func(err error) {
		s.uploads.remove(up.file)
		var refused *refusal
		if errors.As(err, &refused) && !refused.shown {
			err = refused.cause
		} else if !unattended {
			err = nil
		}
		expected(up.digest, err)
	}
	deploy := func(ctx context.Context, r record.Record, deployed bool) (Change, error) {
		return s.deploy(ctx, up, scope, r, deployed)
	}
	ended, err := s.start(u.Job, scope, s.records.admitNew, deploy, last)
	if err != nil {
		last(nil)
	}
	return ended, err
}

// uploads is the folder in which modules wait for their deploys.
type uploads struct {
	dir string
	log *slog.Logger
}

func (us *uploads) spool(u Upload) (up spooled, err error) {
	if err := os.MkdirAll(us.dir, 0o700); err != nil {
		return up, err
	}
	f, err := os.CreateTemp(us.dir, "")
	if err != nil {
		return up, err
	}
	sum := sha256.New()
	n, err := io.Copy(io.MultiWriter(f, sum), io.LimitReader(u.Module, pieces.MaxContent+1))
	if n > pieces.MaxContent {
		err = fail(drivers.ErrTooLarge, "the module has more than %d bytes", pieces.MaxContent)
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		us.remove(f.Name())
	}
	return spooled{u, f.Name(), hex.EncodeToString(sum.Sum(nil)), n}, err
}

func (us *uploads) remove(file string) {
	if err := os.Remove(file); err != nil {
		us.log.Warn("could not remove an uploaded module; the next start of the host does that", logkey.Error, err)
	}
}

func (s *Shipper) deploy(ctx context.Context, up spooled, scope ownership.Scope, r record.Record, deployed bool) (Change, error) {
	if up.base != 0 && (up.base != r.Serving || r.Running() != nil) {
		return Change{}, fail(ErrConflict, "%s has got another version meanwhile, or has a canary; try again when that is settled", r.Job)
	}
	owner, err := s.planKeeper.ownerAfter(ctx, up.Upload, r, scope)
	if err == nil {
		err = s.names.check(ctx, r, owner, scope)
	}
	if err != nil {
		return Change{}, err
	}
	if r.Running() != nil {
		// A customer's canary may get too few messages ever to end, so the customer's next deploy replaces it.
		if c, err := s.deployDuringCanary(ctx, up, owner, r, deployed); !r.Owner.Exists() || !errors.Is(err, ErrConflict) {
			return c, err
		}
	} else if err := checkDeploy(up.Upload, r); err != nil {
		return Change{}, err
	}
	if s.store == nil && up.Canary == nil {
		return s.files.deploy(ctx, up, up.origin())
	}
	sidecar, err := s.sidecarFor(ctx, up, owner, r, deployed)
	if err == nil && owner.Exists() {
		owner, err = s.planKeeper.withSecrets(r.Job, owner, SecretChange{Set: up.Secrets})
	}
	if err != nil {
		return Change{}, err
	}
	triesSecrets := up.Canary != nil && !s.planKeeper.hasSecrets(r.Job, r.Owner, up.Secrets)
	if triesSecrets {
		if err := s.hosts.checkAnswers(ctx); err != nil {
			return Change{}, err
		}
	}
	serving, _ := r.Version(r.Serving)
	uploaded := record.Version{Digest: up.digest, Sidecar: sidecarID(sidecar), Owner: owner.ID}
	if up.Canary != nil && serving.Same(uploaded) && !triesSecrets {
		// There is nothing to try, and a pipeline that runs twice must not fail. But other hosts may still lack the version.
		if s.store == nil {
			return changeOf(r), nil
		}
		up.Canary = nil
	}
	// These checks come before the start, which the customer pays for.
	if err := cmp.Or(s.checkNewModule(up, r, owner), s.planKeeper.checkCount(r, owner), s.counts.checkVersions(ctx, r, uploaded)); err != nil {
		return Change{}, err
	}
	var module []byte
	check, err := s.try(ctx, r.Job, up.digest, owner, func(context.Context) (_, _ []byte, err error) {
		module, err = os.ReadFile(up.file)
		return module, sidecar, err
	})
	if err != nil {
		return Change{}, err
	}
	first := owner.Exists() && owner.ID != r.Owner.ID
	if first { // the start may have taken minutes
		if owner, err = s.planKeeper.join(ctx, owner, r, scope); err != nil {
			return Change{}, err
		}
	}
	before := s.Owners.LifeOf(owner.Customer)
	done, err := s.commit(ctx, up, tested{owner, module, sidecar, check, triesSecrets}, r, deployed)
	if lowered := loweredBy(s.config(), owner.Plan, r.Job, sidecar); len(lowered) > 0 {
		done.warn("the handler gets only what its plan allows: %s", strings.Join(lowered, "; "))
	}
	if first && err == nil {
		s.joined(ctx, owner, before, scope, &done)
	}
	return done, err
}

// tested is what a deploy knows after the start of its version.
type tested struct {
	owner           ownership.Owner
	module, sidecar []byte
	check           string
	triesSecrets    bool
}

// commit stores the version of a deploy.
func (s *Shipper) commit(ctx context.Context, up spooled, t tested, r record.Record, deployed bool) (Change, error) {
	owner := t.owner
	release, err := s.planKeeper.reserve(r, owner)
	if err != nil {
		return Change{}, err
	}
	defer release()
	if owner.Exists() && owner.Pool() == r.Owner.Pool() && owner.Plan != r.Owner.Plan {
		if err := s.carryBudgets(ctx, r.Job, r.Owner, owner); err != nil {
			return Change{}, err
		}
	}
	if r.Owner.Exists() && r.Owner.ID != owner.ID { // its removal may have ended early, and the new record forgets its bucket
		if err := s.clearValues(ctx, r.Job, r.Owner.Bucket()); err != nil {
			return Change{}, fmt.Errorf("delete the values of the removed handler of that name: %w", err)
		}
	}
	s.contents.inUse.RLock()
	defer s.contents.inUse.RUnlock()
	defer s.contents.sweepLater()
	v, err := s.contents.keep(ctx, up.digest, t.module, t.sidecar, up.origin())
	if err != nil {
		return Change{}, fmt.Errorf("keep the version in the data directory: %w", err)
	}
	v.Owner = owner.ID
	counts := s.counts.known(ctx, r, deployed)
	return s.publisher.apply(ctx, r, deployed, func(next *record.Record) {
		now := time.Now().UTC()
		next.EndCanary(record.Rejected, "a later deploy has replaced it", counts, now)
		if up.Canary == nil {
			next.Own(owner)
			next.Serve(next.Add(v), now)
		} else { // a canary cannot change the owner
			if t.triesSecrets {
				next.CanarySecrets = maps.Clone(owner.Secrets)
				maps.DeleteFunc(next.CanarySecrets, func(name string, _ []byte) bool { return up.Secrets[name] == "" })
			}
			number := next.Add(v)
			next.Canary = &record.Canary{ID: rand.Text(), Version: number, Against: next.Serving, Rules: *up.Canary, State: record.Running, Began: now}
		}
		next.NoteCheck(v.Digest, t.check)
		s.counts.trimAfterDeploy(ctx, next, s.publisher.versionsToKeep(*next))
	})
}

// sidecarFor returns the whole sidecar of an upload.
func (s *Shipper) sidecarFor(ctx context.Context, up spooled, owner ownership.Owner, r record.Record, deployed bool) ([]byte, error) {
	if owner.Exists() {
		return s.planKeeper.sidecarInPlan(ctx, up.Upload, r, owner)
	}
	return s.files.sidecarOf(ctx, up, r, deployed)
}

// deployDuringCanary takes the two deploys that a pipeline makes during a canary. The same deploy again follows the canary. A deploy
// of the serving version, as after a revert, rolls the canary back.
func (s *Shipper) deployDuringCanary(ctx context.Context, up spooled, owner ownership.Owner, r record.Record, deployed bool) (Change, error) {
	tried, _ := r.Version(r.Canary.Version)
	serving, _ := r.Version(r.Serving)
	conflict := checkDeploy(up.Upload, r)
	if !owner.Equal(r.Owner) || (up.digest != tried.Digest && up.digest != serving.Digest) {
		return Change{}, conflict
	}
	sidecar, err := s.sidecarFor(ctx, up, owner, r, deployed)
	if err != nil {
		return Change{}, err
	}
	v := record.Version{Digest: up.digest, Sidecar: sidecarID(sidecar), Owner: owner.ID}
	namesAll := !slices.ContainsFunc(slices.Collect(maps.Keys(r.CanarySecrets)), func(name string) bool { return up.Secrets[name] == "" })
	switch {
	case up.Canary != nil && tried.Same(v) && namesAll && s.planKeeper.hasSecrets(r.Job, r.CanaryOwner(), up.Secrets):
		c := changeOf(r)
		c.Warning = "this version runs as a canary already, which goes on with its rules"
		return c, nil
	case serving.Same(v) && !tried.Same(v) && s.planKeeper.hasSecrets(r.Job, r.Owner, up.Secrets):
		c, err := s.judge.decideByHand(ctx, r, deployed, record.Rejected, up.Token)
		c.Warning = fmt.Sprintf("this version serves already, so the canary of version %d is rolled back", tried.Number)
		return c, err
	}
	return Change{}, conflict
}

func checkDeploy(u Upload, r record.Record) error {
	if c := r.Running(); c != nil {
		return fail(ErrConflict, "version %d of %s runs as a canary; wait for its end, or end it with: "+
			"guesthand canary %[2]s --accept, or --reject", c.Version, r.Job)
	}
	if u.Canary != nil && r.Serving == 0 {
		return fail(ErrRefused, "%s has no serving version that could take the messages on which a canary fails; "+
			"deploy its first version without a canary", r.Job)
	}
	return nil
}

// refusal says why a version cannot be loaded.
type refusal struct {
	job   string
	cause error
	shown bool // Plugins has reported it already
}

func (r *refusal) Error() string { return fmt.Sprintf("the host refuses %s: %v", r.job, r.cause) }
func (r *refusal) Unwrap() error { return ErrRefused }

// try loads and starts a version once. read may be called again if the load makes way for another, but never after try has
// succeeded. The caller has claimed the job. check is for record.Record.NoteCheck.
func (s *Shipper) try(ctx context.Context, job, digest string, owner ownership.Owner,
	read func(context.Context) (module, sidecar []byte, err error)) (check string, err error) {
	charge, err := s.allowance.enter(ctx, job, owner)
	if err != nil {
		return "", err
	}
	defer func() { charge(err == nil) }()
	loaded := make(chan error, 1)
	a := &plugindir.Assignment{Read: read, Digest: digest, Resolve: resolverOf(job, owner), Trusted: s.store == nil, OnLoad: func(err error) {
		select {
		case loaded <- err:
		default:
		}
	}}
	var checked atomic.Value
	if s.store != nil {
		a.OnCheck = func(check string) { checked.Store(check) }
	}
	s.trials.Assign(job, ownedBy(owner, a))
	defer s.trials.Assign(job, nil)
	select {
	case err := <-loaded:
		if errors.Is(err, plugindir.ErrUnread) && !isLost(err) { // a pipeline may repeat this change, but not one that is refused
			return "", fmt.Errorf("nothing was changed, because the host cannot read the version now: %w", plugindir.Cause(err))
		}
		if err != nil {
			return "", &refusal{job: job, cause: plugindir.Cause(err)}
		}
		check, _ = checked.Load().(string)
		return check, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
