package resttest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// trial is a test whose errors are only noted.
type trial struct {
	testing.TB
	errors   []string
	cleanups []func()
	failed   bool
}

func (r *trial) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

func (r *trial) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }
func (r *trial) Failed() bool     { return r.failed }

// end ends the test, and returns its errors.
func (r *trial) end() string {
	for _, f := range slices.Backward(r.cleanups) {
		f()
	}
	return strings.Join(r.errors, "\n")
}

// watching returns a trial whose check has a host, and waits for a minute.
func watching(t *testing.T, s resttest.Service, log *checktest.Log) (*trial, *resttest.Check) {
	r := &trial{TB: t}
	c := resttest.Of(r)
	c.SetPatience(time.Minute)
	c.Watch(resttest.Host{Name: "a", Service: resttest.Until(t.Context(), s), Log: log.String})
	return r, c
}

// violateAll leaves something in each aspect.
func violateAll(t *testing.T, s *featuretest.Site) *featuretest.Host {
	s.Restless("the test needs a host that is not at rest")
	a := s.Start("a")
	a.DeployFor("basic", "acme", "sync", hosttest.Puppet(t))
	a.Put(drivers.Message{ID: "later", Job: "sync", Payload: []byte("11 86400000")}, featuretest.Message("slow", "", "sleep 86400000"))
	cohort := checktest.Must(a.OpenCohort(t.Context(), host.NewCohort{Queue: "q"}))(t)
	member := featuretest.Message("", "", "11 86400000")
	checktest.Must(a.AddMembers(t.Context(), cohort.ID, host.NewMembers{Messages: []drivers.Message{member}}))(t)
	s.Pass(time.Second)
	return a
}

func TestEachAspectFailsUnlessItIsExcused(t *testing.T) {
	texts := map[resttest.Aspect][]string{
		resttest.Queues:     {"queue q has 3 messages, 1 in flight and 2 delayed"},
		resttest.Held:       {"it holds 1 messages of queue q"},
		resttest.Running:    {"a counts 1 runs in progress"},
		resttest.Unfinished: {"message later of q/sync is listed as delayed"},
		resttest.Cohorts:    {"1 of its 1 members wait"},
		resttest.Trees:      {"is running, with the jobs"},
		resttest.Bytes:      {"customer acme has"},
	}
	featuretest.Run(t, "[plans.basic]\n[handlers.job]\ntimeout = '1h'", func(t *testing.T, s *featuretest.Site) {
		a := violateAll(t, s)
		for excused := range texts {
			r, c := watching(t, a.Host, a.Log)
			c.Restless("it is tried", excused)
			got := r.end()
			for aspect, all := range texts {
				for _, text := range all {
					if reported := strings.Contains(got, text); reported != (aspect != excused) {
						t.Errorf("with an excuse for %s, %q is reported: %t\n%s", excused, text, reported, got)
					}
				}
			}
		}

		log := &checktest.Log{}
		log.Logger().Error("it broke")
		r, c := watching(t, a.Host, log)
		c.Restless("messages are left")
		if got := r.end(); len(r.errors) != 1 || !strings.Contains(got, "it broke") {
			t.Errorf("with an excuse for left messages, the check reports %q, want only the error in the log", got)
		}

		r, _ = watching(t, a.Host, log)
		r.failed = true
		checktest.Equal(t, "the check of a test that has failed", r.end(), "")
	})
}

func TestItWaitsOnlyUntilTheHostRests(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		for payload, want := range map[string]time.Duration{"0": 0, "11 20000|0": 20 * time.Second} {
			a.Put(featuretest.Message("", "", payload))
			s.Pass(time.Second)
			r, _ := watching(t, a.Host, a.Log)
			began := time.Now()
			checktest.Equal(t, "the errors after "+payload, r.end(), "")
			checktest.Between(t, "the wait after "+payload, time.Since(began), max(0, want-time.Second), want*3/2+time.Second)
		}
	})
}

// mute is a host that cannot list its queues.
type mute struct{ *host.Host }

func (mute) Queues(context.Context) ([]host.QueueStatus, error) { return nil, errors.New("no way") }

func TestAHostThatDoesNotAnswerIsNotAtRest(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		r, _ := watching(t, mute{a.Host}, a.Log)
		if got := r.end(); !strings.Contains(got, "the queues of host a: no answer: no way") {
			t.Errorf("the check reports %q, want the host's error", got)
		}
	})
}

func TestErrorsInTheLogOfAStoppedHost(t *testing.T) {
	for name, logTo := range map[string]func(*checktest.Log) *slog.Logger{
		"text": (*checktest.Log).Logger,
		"JSON": func(l *checktest.Log) *slog.Logger { return slog.New(slog.NewJSONHandler(l, nil)) },
	} {
		t.Run(name, func(t *testing.T) {
			lines := &checktest.Log{}
			log := logTo(lines)
			log.Warn(`only a warning with level=ERROR and "level":"ERROR"`)
			log.Error(`a handler's "own" line`, "job", "j", "id", "an id", "attempt", 1)
			log.Error("plugin refused", "job", "j")
			log.Error("could not start", "error", "the machine may have been busy, so a running host tries again")
			log.Error("receive failed, trying again")
			log.Error("could not load", "error", "read version 7: unexpected EOF; a running host tries again")
			log.Error("surprise", "queue", "q", "job", "j", "id", "m", "attempt", 1)
			r := &trial{TB: t}
			c := resttest.Of(r)
			c.Watch(resttest.Host{Name: "a", Service: func() (resttest.Service, error) { return nil, nil }, Log: lines.String})
			c.ExpectError("plugin refused")
			c.ExpectOutage()
			if got := r.end(); strings.Count(got, "ERROR") != 1 || !strings.Contains(got, "surprise") {
				t.Errorf("the check reports %q, want only the surprise", got)
			}
		})
	}
}
