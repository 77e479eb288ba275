package peers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

var (
	quiet     = slog.New(slog.DiscardHandler)
	errBroker = errors.New("the broker is away")
)

// is checks an error. want may be nil.
func is(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("%s returned the error %v, want %v", what, err, want)
	}
}

// site is the Lookup of one host, with a ledger and the queues "q" and "r" on a memory broker. It has no Worker at first.
type site struct {
	Lookup
	t      *testing.T
	config *config.Config
	pauses *worker.Pauses
	queues map[string]drivers.Queue
}

// scenario runs a subtest with a site and a fake clock.
func scenario(t *testing.T, name string, test func(*testing.T, *site)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, newSite(t)) }) })
}

func newSite(t *testing.T) *site {
	s := &site{t: t, config: asktest.Config(), queues: map[string]drivers.Queue{}}
	broker, err := memdriver.Open(t.Context(), memdriver.Options{Logger: quiet})
	is(t, "opening the broker", err, nil)
	t.Cleanup(func() { is(t, "closing the broker", broker.Close(context.Background()), nil) })
	for name := range s.config.Queues {
		s.queues[name], err = broker.OpenQueue(t.Context(), drivers.QueueOptions{Name: name, Create: true})
		is(t, "opening a queue", err, nil)
	}
	s.Ledger, err = ledger.Open(t.Context(), ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db")})
	is(t, "opening the ledger", err, nil)
	own := s.Ledger
	t.Cleanup(func() { is(t, "closing the ledger", own.Close(context.Background()), nil) })
	s.pauses, err = worker.OpenPauses(filepath.Join(t.TempDir(), "pauses"))
	is(t, "opening the pauses", err, nil)

	s.Config = func() *config.Config { return s.config }
	s.Pauses = func() (*worker.Pauses, error) { return s.pauses, nil }
	s.Kept = func(string) *resultstore.Store { return nil }
	s.Older = func(context.Context, string) bool { return false }
	s.Queue = func(_ context.Context, name string) (drivers.Queue, error) {
		if s.queues[name] == nil {
			return nil, errBroker
		}
		return s.queues[name], nil
	}
	return s
}

// addWorker gives the site a worker that has neither queues nor handlers.
func (s *site) addWorker() {
	e, err := engine.New(engine.Options{Logger: quiet})
	is(s.t, "making the engine", err, nil)
	s.t.Cleanup(func() { is(s.t, "closing the engine", e.Close(context.Background()), nil) })
	plugins, err := plugindir.Open(plugindir.Options{Engine: e, Dir: s.t.TempDir(), Config: s.Config, Logger: quiet})
	is(s.t, "opening the plug-in directory", err, nil)
	s.t.Cleanup(plugins.Close)
	s.Worker = worker.New(worker.Options{Config: s.Config, Logger: quiet, Plugins: plugins})
}

// others gives the site other hosts to ask.
func (s *site) others(hosts map[string]asktest.Host) { s.Peers = asktest.Peers(s.t, s.config, hosts) }

// other gives the site one other host, which answers from its own ledger.
func (s *site) other() *site {
	o := newSite(s.t)
	s.others(map[string]asktest.Host{"other": func(q ask.Question) (any, error) {
		if q.History != nil {
			own, err := o.OwnHistory(context.Background(), *q.History)
			return []OwnHistory{own}, err
		}
		return o.Answer(context.Background(), q)
	}})
	return o
}

// row returns a run of the job "job" in the queue "q" that has just ended.
func row(id string, attempt int, settlement string) ledger.Row {
	r := ledger.Row{ID: id, Queue: "q", Job: "job", Attempt: attempt, Settlement: settlement, Outcome: "retry",
		Started: time.Now().UTC(), Finished: time.Now().UTC()}
	if settlement == ledger.Acked {
		r.Outcome = "success"
	}
	return r
}

// record writes rows to the ledger. Then a second passes.
func (s *site) record(rows ...ledger.Row) {
	s.t.Helper()
	for _, r := range rows {
		s.Ledger.Record(r)
	}
	is(s.t, "flushing the ledger", s.Ledger.Flush(s.t.Context()), nil)
	time.Sleep(time.Second)
}

func message(id, ticket string) drivers.Message {
	m := drivers.Message{ID: id, Job: "job", Headers: drivers.Header{"Customer": {"ann"}}}
	if ticket != "" {
		m.Headers.Set(abi.HeaderTicket, ticket)
	}
	return m
}

func (s *site) send(queue string, m drivers.Message) {
	s.t.Helper()
	is(s.t, "Send()", s.queues[queue].Send(s.t.Context(), []drivers.Message{m})[0].Err, nil)
}

// bury gives the queue "q" a dead letter, and returns its store and its entry.
func (s *site) bury(m drivers.Message) (drivers.DeadLetters, string) {
	s.t.Helper()
	s.send("q", m)
	q := s.queues["q"]
	received, err := q.Receive(s.t.Context(), 1)
	is(s.t, "Receive()", err, nil)
	death := drivers.Settlement{Delivery: received[0], Verdict: drivers.Dead, Death: &drivers.Death{Reason: "boom", Time: time.Now()}}
	is(s.t, "Settle()", q.Settle(s.t.Context(), []drivers.Settlement{death})[0], nil)
	letters, err := q.(drivers.DeadLetters).GetDead(s.t.Context(), m.ID)
	is(s.t, "GetDead()", err, nil)
	return q.(drivers.DeadLetters), letters[len(letters)-1].Entry
}

// keepResults gives both queues a store of results.
func (s *site) keepResults() *resultstore.Store {
	const size = 2 << 20
	file := resultstore.NewFile(filepath.Join(s.t.TempDir(), "results.db"), size, true)
	store := resultstore.New(resultstore.Options{Keep: 24 * time.Hour, Max: size, File: file, Logger: quiet})
	var running sync.WaitGroup
	running.Go(func() { store.Run(s.t.Context()) })
	s.t.Cleanup(func() {
		running.Wait()
		store.Close()
		is(s.t, "closing the results", file.Close(), nil)
	})
	s.Kept = func(string) *resultstore.Store { return store }
	synctest.Wait()
	return store
}

// runs describes rows as "ID#ATTEMPT", or else the error.
func runs(rows []ledger.Row, err error) string {
	if errors.Is(err, context.DeadlineExceeded) { // the deadline may pass during a wait, or during a read of the ledger
		return stillWaits
	}
	if err != nil {
		return err.Error()
	}
	var all []string
	for _, r := range rows {
		all = append(all, fmt.Sprintf("%s#%d", r.ID, r.Attempt))
	}
	return strings.Join(all, " ")
}

// run is runs for one row, which may be nil.
func run(r *ledger.Row, err error) string {
	if r == nil {
		return runs(nil, err)
	}
	return runs([]ledger.Row{*r}, err)
}

// waits describes messages as "QUEUE/ID#ATTEMPT:WHY", or else the error.
func waits(list []worker.Waiting, err error) string {
	if err != nil {
		return err.Error()
	}
	var all []string
	for _, w := range list {
		all = append(all, fmt.Sprintf("%s/%s#%d:%s", w.Queue, w.ID, w.Attempt, w.Why))
	}
	return strings.Join(all, " ")
}

func items[T any](all ask.Gathered[T], err error) ([]T, error) { return all.Items, err }

// soon returns a context that ends after ten seconds.
func soon(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// stillWaits is how runs describes a wait that its context has ended.
const stillWaits = "it still waits"

func noMore(_, _ []string) ([]ledger.Period, []string) { return nil, nil }
