// Package history is the feature that answers for the runs of hosts that are gone.
//
// With [history], each host hands the runs of its ledger over to PostgreSQL (sender.go), and an answer joins the database's runs
// with those of the living hosts. With or without it, hosts note in a roster which time their ledgers cover (roster.go), so that
// an answer can say what it lacks (missing.go).
package history

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// Feature describes the history.
var Feature = feature.Feature{Settings: settings, Stores: stores, Open: open}

// History reads the runs of all hosts, living or gone.
type History struct {
	site   *feature.Site
	roster *roster
	// store is nil without [history], and sender is nil for a command too.
	store  *pghistory.Store
	sender *sender
	ran    bool            // Part.Run was called
	erased <-chan struct{} // see HoldUntil
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	h := &History{site: s}
	if o, set := OptionsOf(s.Config()); set {
		o.Source = config.Follow(func() config.Resource { return config.LoginOf(s.Config(), Key) }, s.Log)
		if o.Texts = h.allowedTexts; o.Max > 0 {
			o.Gauge = s.Stores.Add(fill.Store{Name: Key, Measure: func(context.Context) (drivers.BucketSize, error) {
				return drivers.BucketSize{Bytes: h.store.Size(), MaxBytes: o.Max}, nil
			}})
		}
		h.store = pghistory.New(o)
	}
	h.roster = newRoster(s, h.store)
	part := feature.Part{Value: h, Close: h.close}
	if s.Host == nil || s.Config().Ledger.Driver == "none" {
		return part, nil
	}
	part.Run = h.run
	if h.store != nil {
		h.sender = newSender(h.store, s.Log)
		part.Problems = h.sender.problems
		part.Metrics = prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "guesthand_history_lag_seconds",
			Help: "How long ago the history has had all runs of this host."}, func() float64 { return h.sender.lag().Seconds() })
	}
	return part, nil
}

func (h *History) run(ctx context.Context) error {
	h.ran = true
	l := h.site.Lookup().Ledger
	var running sync.WaitGroup
	if h.sender != nil {
		running.Go(func() {
			if h.awaitErasures(ctx) {
				h.sender.run(ctx, l)
			}
		})
		running.Go(func() { h.sender.tidy(ctx) })
	}
	h.roster.run(ctx, l)
	running.Wait()
	return nil
}

func (h *History) close(ctx context.Context) error {
	if h.ran {
		l := h.site.Lookup().Ledger
		if err := l.Flush(ctx); err != nil {
			h.site.Log.Debug("could not write the last runs", logkey.Error, err) // the ledger reports that
		}
		h.roster.leave(ctx, l, h.sender != nil && !h.held() && h.sender.handOver(ctx, l))
	}
	h.store.Close()
	return nil
}

// Runs returns the newest runs of a filter, whose ID may be Celery's.
func (h *History) Runs(ctx context.Context, f ledger.Filter) (ask.Gathered[ledger.Row], error) {
	f.OrAlias = true
	if f.ID == "" {
		f.MaxResult = peers.MaxListedResult
	}
	return h.Join(ctx, f, func() (ask.Gathered[ledger.Row], []string, error) { return h.site.Lookup().RunsOfHosts(ctx, f) })
}

// Join adds the database's runs for a filter to those of the hosts, and says what may still be missing. ofHosts also returns the
// processes that it has asked.
func (h *History) Join(ctx context.Context, f ledger.Filter, ofHosts func() (ask.Gathered[ledger.Row], []string, error)) (
	ask.Gathered[ledger.Row], error) {
	var stored []ledger.Row
	var storeErr error
	var reading sync.WaitGroup
	if h.store != nil {
		reading.Go(func() { stored, storeErr = h.store.Runs(ctx, f) })
	}
	all, asked, err := ofHosts()
	reading.Wait()
	if err != nil {
		return all, err
	}
	stored = onlyStored(all.Items, stored)
	all.Items = peers.Newest(append(all.Items, stored...), f)
	q, incomplete := questionOf(f, all.Items)
	if incomplete {
		q.asked, q.storeErr = asked, storeErr
		all.Missing = h.missing(ctx, q)
	}
	if h.store != nil && storeErr == nil {
		all.Missing = append(all.Missing, h.textless(ctx, f, q.since, incomplete, stored)...)
		if incomplete {
			all.Missing = append(all.Missing, h.onlyCounted(ctx, f, q.since, all.Items)...)
		}
	}
	all.Missing = slices.Compact(all.Missing) // several questions to the database may have failed
	return all, nil
}

// onlyStored returns the stored runs that the hosts lack.
func onlyStored(ofHosts, stored []ledger.Row) []ledger.Row {
	if len(stored) == 0 {
		return nil
	}
	type run struct {
		worker, id, queue string
		attempt           int
		finished          int64
	}
	nameOf := func(r *ledger.Row) run {
		return run{r.Worker, pghistory.Text(r.ID), r.Queue, r.Attempt, r.Finished.UnixNano()}
	}
	known := make(map[run]bool, len(ofHosts))
	for i := range ofHosts {
		known[nameOf(&ofHosts[i])] = true
	}
	return slices.DeleteFunc(stored, func(r ledger.Row) bool { return known[nameOf(&r)] })
}

// Periods adds up how the runs of all hosts have ended. The database counts for each ledger that does not answer.
func (h *History) Periods(ctx context.Context, f ledger.HistoryFilter) (peers.History, error) {
	return h.site.Lookup().History(ctx, f, func(answered, asked []string) (periods []ledger.Period, missing []string) {
		q := question{since: f.Since, counts: true, asked: asked}
		if oldest := time.Now().Add(-ledger.KeptFor(f.Step)); q.since.Before(oldest) {
			q.since = oldest
		}
		if h.store != nil {
			periods, q.storeErr = h.store.Periods(ctx, f, answered)
		}
		return periods, h.missing(ctx, q)
	})
}

// storeFailed says what an error of the database means for an answer. The error itself may name servers and roles, so only the
// log has it. A host's sender reports it too.
func (h *History) storeFailed(err error) string {
	if errors.Is(err, pghistory.ErrSlow) {
		return "the history was not searched to its end, because that takes too long; name a shorter period, a job or a customer"
	}
	if h.sender == nil {
		h.site.Log.Warn("cannot read the history", logkey.Error, err)
	} else {
		h.site.Log.Debug("cannot read the history", logkey.Error, err)
	}
	return "the history cannot be read now, so this has only what the hosts' own ledgers have"
}
