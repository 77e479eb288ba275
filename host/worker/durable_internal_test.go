package worker

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/journal"
	"github.com/guesthand/guesthand/host/policy"
)

// noJournals is a bucket without values.
type noJournals struct{ drivers.Bucket }

func (noJournals) Get(context.Context, []byte) ([]byte, error) { return nil, drivers.ErrNotFound }

// A message without a module has its settings from the configuration, which a reload may replace at any time.
func TestReloadWhileAMessageDies(t *testing.T) {
	now := &config.Config{Handlers: map[string]config.Handler{"gone": {Durable: &config.Durable{Keep: time.Hour, Max: 1 << 20}}}}
	opened := false
	w := New(Options{
		Config: func() *config.Config { return now },
		Journals: func(string) (*journal.Store, error) {
			now, opened = &config.Config{}, true
			return journal.New(noJournals{}, []byte("secret"), slog.New(slog.DiscardHandler)), nil
		},
	})
	a := &attempt{q: &queue{worker: w, name: "q"},
		d: &delivery{Message: admit.Message{Delivery: &drivers.Delivery{ID: "m"}}}, job: "gone"}
	if err := a.keepJournal(policy.Decision{Verdict: drivers.Dead}); err != nil || !opened {
		t.Errorf("%v; looked for the journal: %t", err, opened)
	}
}
