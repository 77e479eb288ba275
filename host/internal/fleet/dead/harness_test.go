package dead

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

var errBroker = errors.New("the broker is away")

// is checks an error. want may be nil.
func is(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("%s returned the error %v, want %v", what, err, want)
	}
}

// store stands in for the dead letters of a queue. Its entries are "e1", "e2" and so on.
type store struct {
	drivers.Queue // only Info is implemented

	mu       sync.Mutex
	letters  []drivers.DeadLetter
	added    int
	noBrowse bool
	err      error         // of every call
	takes    time.Duration // for each call that lists or changes letters
	limits   []int         // of the calls of ListDead
	replayed []string
}

func (s *store) Info() drivers.Info { return drivers.Info{Caps: drivers.Caps{BrowseDead: !s.noBrowse}} }

func number(entry string) int {
	n, _ := strconv.Atoi(strings.TrimPrefix(entry, "e")) // "" comes before all entries
	return n
}

// add adds n letters for a customer. The message of entry "e1" has the id "m1", and has died one second after the epoch.
func (s *store) add(n int, reason, customer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for range n {
		s.added++
		s.letters = append(s.letters, drivers.DeadLetter{Entry: "e" + strconv.Itoa(s.added), ID: "m" + strconv.Itoa(s.added),
			Queue: "q", Job: "job", Reason: reason, Died: time.Unix(int64(s.added), 0), Digest: "v1",
			Headers: drivers.Header{"Customer": {customer}, abi.HeaderCohort: {"of-" + customer},
				abi.HeaderParent: {"p"}, tree.RootHeader: {tree.Name("of", customer)}}})
	}
}

// set changes how long calls take and what they return, while a batch may be using the store.
func (s *store) set(takes time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.takes = takes
	s.err = err
}

func (s *store) wait() {
	s.mu.Lock()
	takes := s.takes
	s.mu.Unlock()
	time.Sleep(takes)
}

func (s *store) ListDead(_ context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	s.wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limits = append(s.limits, limit)
	rest := s.letters
	for len(rest) > 0 && number(rest[0].Entry) <= number(after) {
		rest = rest[1:]
	}
	return slices.Clone(rest[:min(len(rest), limit)]), s.err
}

func (s *store) GetDead(_ context.Context, name string) ([]drivers.DeadLetter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.letters, func(l drivers.DeadLetter) bool { return l.Entry == name || l.ID == name })
	if i < 0 {
		return nil, drivers.ErrNotFound
	}
	return []drivers.DeadLetter{s.letters[i]}, s.err
}

func (s *store) DropDead(ctx context.Context, entry string) error {
	s.wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := errors.Join(s.err, ctx.Err()); err != nil {
		return err
	}
	i := slices.IndexFunc(s.letters, func(l drivers.DeadLetter) bool { return l.Entry == entry })
	if i < 0 {
		return drivers.ErrNotFound
	}
	s.letters = slices.Delete(s.letters, i, i+1)
	return nil
}

func (s *store) ReplayDead(ctx context.Context, entry string) error {
	if err := s.DropDead(ctx, entry); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replayed = append(s.replayed, entry)
	slices.Sort(s.replayed)
	return nil
}

func (s *store) entries() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []string
	for _, l := range s.letters {
		all = append(all, l.Entry)
	}
	return strings.Join(all, " ")
}

// fixture is a running host whose queue "q" has its dead letters in a store. The queue "r" has none.
type fixture struct {
	*testing.T
	*store
	at      Site
	config  *config.Config
	batches Batches
}

// scenario runs a subtest with a fixture and a fake clock.
func scenario(t *testing.T, name string, test func(*testing.T, *fixture)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := &fixture{T: t, store: &store{}, config: asktest.Config()}
			f.config.Customer = "header:Customer"
			f.at = Site{Name: "self", Running: true, Config: func() *config.Config { return f.config }, Logger: slog.New(slog.DiscardHandler),
				Count: func(context.Context, string) (drivers.Counts, error) {
					return drivers.Counts{Dead: len(f.letters)}, nil
				},
				Open: func(_ context.Context, queue string) (drivers.DeadLetters, error) {
					switch queue {
					case "q":
						return f.store, nil
					case "r":
						return &store{}, nil
					}
					return nil, errBroker
				}}
			t.Cleanup(f.batches.Close)
			test(t, f)
		})
	})
}

func (f *fixture) openLedger() {
	l, err := ledger.Open(f.Context(), ledger.Options{Path: filepath.Join(f.TempDir(), "ledger.db")})
	is(f.T, "opening the ledger", err, nil)
	f.Cleanup(func() { is(f.T, "closing the ledger", l.Close(context.Background()), nil) })
	f.at.Ledger = l
}

// start starts a batch in the queue "q", and lets it get as far as it can without time passing.
func (f *fixture) start(verb Verb, s Selection, wait time.Duration) Batch {
	f.Helper()
	s.Queue = "q"
	b, err := f.batches.Start(f.Context(), f.at, verb, s, wait)
	is(f.T, "Start()", err, nil)
	synctest.Wait()
	return b
}

// after returns the newest batch once some time has passed.
func (f *fixture) after(d time.Duration) Batch {
	time.Sleep(d)
	synctest.Wait()
	return f.batches.List()[0]
}

// progress checks the state of the newest batch once some time has passed.
func (f *fixture) progress(d time.Duration, state BatchState, done int, text string) {
	f.Helper()
	if b := f.after(d); b.State != state || b.Done != done || b.Error != text {
		f.Errorf("after %s the batch is %s with %d letters done and the error %q, want %s, %d and %q", d, b.State, b.Done, b.Error, state, done, text)
	}
}
