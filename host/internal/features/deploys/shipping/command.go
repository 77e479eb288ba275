package shipping

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// The errors of commands. They also return drivers.ErrNotFound for an unknown job or version, drivers.ErrInvalid for a wrong
// request, and drivers.ErrQuota if the store has no room. After each of these, the version that served before still serves.
var (
	// ErrConflict means that another change of the job is under way, or was faster.
	ErrConflict = errors.New("another change of the job is in the way")
	// ErrRefused means that this host cannot use the version, or cannot write its files.
	ErrRefused = errors.New("the host refuses the version")
	// ErrLater is an ErrRefused that ends with time.
	ErrLater = fmt.Errorf("%w for now", ErrRefused)
)

// failure is an error of a known kind, with a text of its own.
type failure struct {
	kind error
	text string
}

func (f *failure) Error() string { return f.text }
func (f *failure) Unwrap() error { return f.kind }

func fail(kind error, format string, args ...any) error {
	return &failure{kind, fmt.Sprintf(format, args...)}
}

// Refuse returns an ErrRefused with a text of its own.
func Refuse(format string, args ...any) error { return fail(ErrRefused, format, args...) }

// Change describes what a command has done. Versions tells when all hosts have followed.
type Change struct {
	Job string `json:"job"`
	// Version and Digest are those of the version that now serves, or of the new canary. They are zero after a removal.
	Version int    `json:"version"`
	Digest  string `json:"digest"`
	Canary  string `json:"canary"` // the id of the canary that has begun, or ""
	// Warning is "", or says what the user should know about the change.
	Warning string `json:"warning,omitempty"`
	// Erased is set if a deploy has begun a new customer with the name of an erased one.
	Erased *Remains `json:"erased,omitempty"`
}

func (c *Change) warn(format string, args ...any) {
	if c.Warning != "" {
		c.Warning += "; "
	}
	c.Warning += fmt.Sprintf(format, args...)
}

// commandBudget is how long a command may take, with the compilation of its module.
const commandBudget = 30 * time.Minute

// work is the work of a command on the job's current record.
type work func(ctx context.Context, r record.Record, deployed bool) (Change, error)

type outcome struct {
	Change
	err error
}

// start begins a command, which goes on even if its caller leaves. A job has one command at a time on each host.
// last gets the command's error before the next command can begin.
func (s *Shipper) start(job string, scope ownership.Scope, admit admission, do work, last func(error)) (<-chan outcome, error) {
	if err := checkJob(job); err != nil {
		return nil, err
	}
	if err := s.records.admitKnown(job, scope, admit); err != nil {
		return nil, err
	}
	release, err := s.claims.claim(job)
	if err != nil {
		return nil, err
	}
	ended := make(chan outcome, 1)
	go func() {
		ctx, cancel := context.WithTimeout(s.claims.life, commandBudget)
		defer cancel()
		c, err := s.carryOut(ctx, job, scope, admit, do)
		last(err)
		release()
		ended <- outcome{c, err}
	}()
	return ended, nil
}

func (s *Shipper) carryOut(ctx context.Context, job string, scope ownership.Scope, admit admission, do work) (Change, error) {
	if s.store != nil {
		if err := s.store.catalog.Read(ctx, job); err != nil {
			return Change{}, fmt.Errorf("nothing was changed, because the store does not answer: %w", err)
		}
		if err := s.hosts.checkKeys(ctx, job); err != nil {
			return Change{}, err
		}
	}
	defer s.jobs.follow()
	s.Plugins.AwaitReports() // a file serves before the history has it
	r, deployed := s.records.of(job)
	if err := admit(scope, r); err != nil {
		return Change{}, err
	}
	return do(ctx, r, deployed)
}

// changeOf describes a record that a command has just made.
func changeOf(r record.Record) Change {
	c := Change{Job: r.Job, Version: r.Serving}
	if canary := r.Running(); canary != nil {
		c.Version = canary.Version
		c.Canary = canary.ID
	}
	v, _ := r.Version(c.Version)
	c.Digest = v.Digest
	return c
}

// run carries out a command, and waits for it until ctx ends.
func (s *Shipper) run(ctx context.Context, job string, do work) (Change, error) {
	ended, err := s.start(job, scopeIn(ctx), admit, do, func(error) {})
	if err != nil {
		return Change{}, err
	}
	return await(ctx, ended)
}

func await(ctx context.Context, ended <-chan outcome) (Change, error) {
	select {
	case o := <-ended:
		return o.Change, o.err
	case <-ctx.Done():
		return Change{}, ctx.Err()
	}
}

// claims gives each job to one command at a time.
type claims struct {
	// life ends with close. Commands run under it, so that a command's death does not leave its change half done.
	life     context.Context
	end      context.CancelFunc
	mu       sync.Mutex // guards claimed, and the start of commands
	claimed  map[string]bool
	commands sync.WaitGroup
}

// claim reserves a job for one command.
func (c *claims) claim(job string) (release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.life.Err() != nil:
		return nil, fail(drivers.ErrClosed, "the host is stopping")
	case c.claimed[job]:
		return nil, fail(ErrConflict, "another deploy or change of %s is under way; try again when it has ended", job)
	}
	c.claimed[job] = true
	c.commands.Add(1)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.claimed, job)
		c.commands.Done()
	}, nil
}

// close ends all commands, and waits for them.
func (c *claims) close() {
	c.mu.Lock()
	c.end()
	c.mu.Unlock()
	c.commands.Wait()
}

func checkJob(job string) error {
	if !config.ValidJob(job) {
		return fail(drivers.ErrInvalid, "%.100q is not a valid name for a job; use only a-z, 0-9, dot, _ and -, "+
			"and start with a letter or digit", job)
	}
	return nil
}
