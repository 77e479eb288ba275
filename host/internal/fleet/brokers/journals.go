package brokers

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/journalkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/durable"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/sandbox/journalcrypt"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// Journals has the journals of durable handlers, which are stored where the handlers' values are.
type Journals struct {
	Watch durable.Watch

	brokers *Brokers
	log     *slog.Logger
	secret  func() ([]byte, error)
	old     journalcrypt.Keys
	gauges  map[string]*fill.Gauge // by broker

	mu sync.Mutex
	m  map[string]*journal.Store // by broker
}

// NewJournals does no I/O yet. board may be nil.
func NewJournals(b *Brokers, c *config.Config, log *slog.Logger, board *fill.Board) *Journals {
	j := &Journals{brokers: b, log: log, old: journalkey.Old(c), gauges: map[string]*fill.Gauge{}, m: map[string]*journal.Store{}}
	buckets := map[string]drivers.Bucket{}
	for queue := range c.Queues {
		broker := c.BucketBroker(queue)
		buckets[broker] = b.Bucket(broker, drivers.BucketOptions{Name: journal.BucketName})
		if c.LacksJournals(queue) == "" {
			j.gauges[broker] = board.Add(fill.Store{Name: "journals", Place: broker,
				Measure: b.Bucket(broker, drivers.BucketOptions{Name: journal.BucketName, Existing: true}).Size})
		}
	}
	j.Watch.Bucket = func(queue string) drivers.Bucket { return buckets[c.BucketBroker(queue)] }
	j.secret = lazy.UntilSuccess(func() ([]byte, error) { return j.openKey(c) })
	return j
}

// openKey returns the secret of the journals, and makes one if there never was any.
func (j *Journals) openKey(c *config.Config) ([]byte, error) {
	secret, warning, err := journalkey.Open(context.Background(), c, j.brokers.ExistingJournals)
	if err != nil {
		return nil, fmt.Errorf("key of the journals: %w", err)
	}
	if warning != "" {
		j.log.Warn(warning)
	}
	return secret, nil
}

// ExistingJournals implements journalkey.Journals.
func (b *Brokers) ExistingJournals(broker string) drivers.Bucket {
	return b.Bucket(broker, drivers.BucketOptions{Name: journal.BucketName, Existing: true})
}

// Origin returns what a durable handler's module finds while it starts, the same on all hosts.
func (j *Journals) Origin(digest string) (*engine.Origin, error) {
	secret, err := j.secret()
	if err != nil { // the module is not at fault, so it is loaded again later
		return nil, &engine.RefusedError{Reason: err.Error(), Temporary: true}
	}
	return journal.Origin(secret, digest), nil
}

// At returns the journals at a broker.
func (j *Journals) At(broker string) (*journal.Store, error) {
	secret, err := j.secret()
	if err != nil {
		return nil, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.m[broker] == nil {
		b := j.brokers.Bucket(broker, drivers.BucketOptions{Name: journal.BucketName})
		j.m[broker] = journal.New(&journalcrypt.Bucket{ReadBucket: b, Old: j.old, Refused: j.gauges[broker].Refused}, secret, j.log.With(logkey.Broker, broker))
	}
	return j.m[broker], nil
}

// Close waits for what is still being stored or deleted.
func (j *Journals) Close() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, s := range j.m {
		s.Close()
	}
}
