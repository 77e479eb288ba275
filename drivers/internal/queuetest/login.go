package queuetest

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Source is a drivers.Source that a test changes.
type Source struct {
	atomic.Pointer[drivers.Settings]
}

// Current implements drivers.Source.
func (s *Source) Current() drivers.Settings { return *s.Load() }

// Rotation is a change of the credentials at a server.
type Rotation struct {
	Kind     *drivers.Kind
	Old, New drivers.Settings
	// Change makes the server accept only the new credentials, and ends all its connections.
	Change func()
	// Refusal is a part of the error of Ping while the driver still has the old credentials.
	Refusal string
	// Listens may be nil. It reports whether the driver's connection for wake-up calls is open.
	Listens func() bool
}

// Run checks that an open driver confirms nothing while the server refuses it, and that it goes on once its source has changed too.
func (r Rotation) Run(t *testing.T) {
	t.Helper()
	var source Source
	source.Store(&r.Old)
	d, err := r.Kind.Open(t.Context(), r.Old, drivers.OpenOptions{Source: &source, Logger: Logger(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer Close(t, d)
	q := Open(t, d, drivers.QueueOptions{})
	r.Change()
	Eventually(t, "the error "+r.Refusal, func() bool { return strings.Contains(fmt.Sprint(d.Ping(t.Context())), r.Refusal) })

	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if ds, err := q.Receive(ctx, 1); ctx.Err() == nil {
		t.Errorf("Receive() = %d messages, %v; want it to wait for the login", len(ds), err)
	}
	ctx, cancel = context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if sent := q.Send(ctx, []drivers.Message{{Job: "refused"}}); sent[0].Err == nil {
		t.Error("a message was confirmed while the server refused the login")
	}

	source.Store(&r.New)
	Eventually(t, "a new connection", func() bool { return d.Ping(t.Context()) == nil })
	if r.Listens != nil {
		Eventually(t, "a new connection for wake-up calls", r.Listens)
	}
	SendIDs(t, q, "after")
	if got := Take(t, q, 1)[0]; got.ID != "after" {
		t.Errorf("received %s of the job %s, want the message after", got.ID, got.Job)
	}
}
