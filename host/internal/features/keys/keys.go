// Package keys is the feature that shows a wrong [store] key, and that moves what the store has from old keys to the key.
package keys

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/journalkey"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/sandbox/journalcrypt"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Feature describes the keys. Its Part.Value is a *Keys.
var Feature = feature.Feature{
	Routes: []api.Route{{Pattern: "POST /v1/rekey", Roles: api.Operate, Reach: api.WholeHost, Handle: feature.Handle(serveRekey),
		Operation: api.Operation{ID: "rekey", Summary: "Rewrite what the store has under old keys", Body: Request{}, Answer: Result{}}}},
	Errors: []api.Error{{Err: ErrNotReady, Code: "keys", Status: http.StatusConflict}},
	Open:   open,
}

// Keys are the keys of a host, or of a command while no host runs.
type Keys struct {
	site *feature.Site
	// sampled is true if the last sample of the journals had another key.
	sampled atomic.Bool
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	k := &Keys{site: s}
	gauge := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "guesthand_wrong_key",
		Help: "1 if the store has versions, secrets or journals that this host cannot read with its keys, else 0."}, func() float64 {
		return float64(min(1, len(k.problems(nil))))
	})
	return feature.Part{Value: k, Run: k.watch, Problems: k.problems, Metrics: gauge}, nil
}

// What a host and `guesthand check` say about a wrong key.
const (
	remedy        = " that this host cannot read with [store] key and old_keys; their messages wait until it has the missing key"
	wrongVersions = "the store has deployed versions or secrets" + remedy
	wrongJournals = "the store has journals or signals" + remedy
)

func (k *Keys) problems(map[string]error) (all []problems.Problem) {
	if feature.Of[shipping.Shipper](k.site.Parts).LacksKey() {
		all = append(all, problems.New(problems.WrongKey, "", "", wrongVersions, time.Time{}))
	}
	if k.sampled.Load() || k.site.Host.Journals.WaitsForKey() {
		all = append(all, problems.New(problems.WrongKey, "", "", wrongJournals, time.Time{}))
	}
	return all
}

const (
	// sampleEvery is the time between two samples of the journals, as long as they fail or have another key.
	sampleEvery = 30 * time.Second
	// readBudget is how long a sample or a check may take.
	readBudget = 20 * time.Second
)

// watch finds a wrong key at the start, while all durable messages may still sleep.
func (k *Keys) watch(ctx context.Context) error {
	for hasDurable(k.site.Config().Handlers) {
		lacks, err := k.lacksJournalKey(ctx)
		if err == nil {
			k.sampled.Store(lacks)
		} else {
			k.site.Log.Debug("could not check the key of the journals", logkey.Error, err)
		}
		if (err == nil && !lacks) || !clock.Sleep(ctx, sampleEvery) {
			break
		}
	}
	return nil
}

func hasDurable(handlers map[string]config.Handler) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(handlers)), func(h config.Handler) bool { return h.Durable != nil })
}

// journals returns the buckets of the journals by broker. It creates none.
func (k *Keys) journals() map[string]feature.Bucket {
	c := k.site.Config()
	all := map[string]feature.Bucket{}
	for queue := range c.Queues {
		if broker := c.BucketBroker(queue); c.LacksJournals(queue) == "" {
			all[broker] = k.site.Existing(broker, journal.BucketName)
		}
	}
	return all
}

func (k *Keys) lacksJournalKey(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, readBudget)
	defer cancel()
	keys := journalcrypt.Keys(journalkey.All(k.site.Config()))
	if len(keys) == 0 {
		return false, nil
	}
	for broker, b := range k.journals() {
		if lacks, err := keys.LacksKey(ctx, b); err != nil {
			return false, fmt.Errorf("read the journals at broker %s: %w", broker, err)
		} else if lacks {
			return true, nil
		}
	}
	return false, nil
}

// InUse reports whether a host with these handlers needs a key.
func InUse(c *config.Config, handlers map[string]config.Handler) bool {
	return c.Store.Handlers || hasDurable(c.Handlers) || hasDurable(handlers)
}

// Check reads all records and a sample of the journals, and returns a text for each kind that the keys cannot read. handlers are
// the ones that the configuration does not name.
func (k *Keys) Check(ctx context.Context, handlers map[string]config.Handler) (wrong []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, readBudget)
	defer cancel()
	c := k.site.Config()
	if c.Store.Handlers {
		var found catalog.Census
		if found, err = catalog.Count(ctx, k.site.Existing(c.Store.Broker, catalog.BucketName), seal.KeysOf(c)); found.Foreign > 0 {
			wrong = append(wrong, wrongVersions)
		}
	}
	if !hasDurable(c.Handlers) && !hasDurable(handlers) {
		return wrong, err
	}
	lacks, journalsErr := k.lacksJournalKey(ctx)
	if lacks {
		wrong = append(wrong, wrongJournals)
	}
	return wrong, errors.Join(err, journalsErr)
}
