// Package feature is the contract between the host and its features, such as schedules or deploys.
//
// A feature describes itself in one Feature, in its own folder, and has one line in the list of package features. From that list the
// configuration gets its settings, the API its routes, and the host what it opens, runs and closes.
package feature

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Feature describes the settings and routes of a feature, and opens it. Only Open is required.
type Feature struct {
	Settings config.Settings
	Routes   []api.Route
	Errors   []api.Error
	Links    api.LinkFilter
	// Stores has everything that the feature keeps at a broker or on the disk.
	Stores []Store
	// Open is called when a host starts, and also for a command while no host runs. It should not use a broker yet. It must not fail
	// for a command.
	Open func(context.Context, *Site) (Part, error)
}

// Part is an open feature. Each field may be nil. For a command, only Value, Letters, Canceller and Close are used.
type Part struct {
	// Value is what the feature's routes and later features find with Of. Its type must be the feature's own.
	Value any
	// Stages act on the messages that the host runs.
	Stages []stage.Stage
	// Letters and Canceller wrap the ways in which an operator replays, drops or cancels messages at a queue's broker.
	Letters   func(queue string, q drivers.Queue, d drivers.DeadLetters) drivers.DeadLetters
	Canceller func(queue string, q drivers.Queue, c drivers.Canceller) drivers.Canceller

	// Entry is a struct whose fields the host adds to what it announces to other hosts. See Entries.
	Entry any
	// Answer answers another host. It returns nil if the question is not for this feature. See Answers.
	Answer func(context.Context, json.RawMessage) (any, error)
	// Run works in the background from before the first message until the last one is settled, when its context ends.
	Run func(context.Context) error
	// Prepare does what must be done before the first message. Run has begun by then. It must bound its own time.
	Prepare func(context.Context)
	// Serve starts new work. It is called when the handlers are loaded, and its context ends when the host begins to stop.
	Serve func(context.Context)
	// Reload is called when the configuration has changed, and returns what no longer works.
	Reload func(context.Context) []error

	// Problems returns what a person should look at on this host, without waiting for a broker. away has the errors of the
	// brokers that do not answer, which are a problem already.
	Problems func(away map[string]error) []problems.Problem
	// Notes returns what `status` should mention although nothing is wrong. Metrics and the dashboard leave notes out.
	Notes   func() []problems.Problem
	Metrics prometheus.Collector

	// Close is called when Run and Serve have returned, and before the brokers are closed.
	Close func(context.Context) error
}

// List is features in the order in which they are opened.
type List []Feature

// Settings returns the keys of the configuration file that the features read.
func (l List) Settings() (all []config.Settings) {
	for _, f := range l {
		if f.Settings.Key != "" {
			all = append(all, f.Settings)
		}
	}
	return all
}

// Stores returns all Feature.Stores.
func (l List) Stores() (all []Store) {
	for _, f := range l {
		all = append(all, f.Stores...)
	}
	return all
}

// Open opens the features, and adds each to s.Parts. Also after an error, the caller closes those.
func (l List) Open(ctx context.Context, s *Site) error {
	for _, f := range l {
		part, err := f.Open(ctx, s)
		if err != nil {
			return err
		}
		s.Parts = append(s.Parts, part)
	}
	return nil
}

// Handle returns an api.Route.Handle that gets the Part.Value of type *T.
func Handle[T any](handle func(*T, *api.Request) (any, error)) func(*api.Request) (any, error) {
	return func(r *api.Request) (any, error) {
		if h, ok := r.Host.(interface{ Features() Parts }); ok {
			return handle(Of[T](h.Features()), r)
		}
		return nil, fmt.Errorf("this program does not have %s: %w", r.URL.Path, drivers.ErrUnsupported)
	}
}
