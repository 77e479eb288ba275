package peers

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
)

// Entry describes a host to the other hosts.
type Entry struct {
	HostStatus
	// Serving is a hash of all versions that the host serves. Released hosts leave it out.
	Serving string `json:"serving"`
}

// ServingHash computes Entry.Serving, and keeps it until the versions change. Its method may be called concurrently.
type ServingHash struct {
	mu       sync.Mutex
	handlers map[string]string
	hash     string
}

// Of returns the hash for the digests of a host's jobs.
func (s *ServingHash) Of(digests iter.Seq2[string, string]) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	jobs, same := 0, s.hash != ""
	for job, digest := range digests {
		jobs++
		same = same && s.handlers[job] == digest
	}
	if !same || jobs != len(s.handlers) {
		s.handlers = maps.Collect(digests)
		s.hash = servingOf(HostStatus{Handlers: s.handlers})
	}
	return s.hash
}

func servingOf(s HostStatus) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, s.Handlers))) // fmt sorts the jobs
}

const (
	// splitsBudget is how long a scrape waits for the other hosts.
	splitsBudget = 3 * time.Second
	// While hosts differ, they are asked again after as long as they have not changed, within these bounds.
	soonestAgain, latestAgain = 2 * time.Second, 5 * time.Minute
)

// SplitsMetric returns the gauge of the jobs that have the problem Split. own returns this host's report.
//
// A question makes all hosts read their board often for a while. So a scrape compares the hashes in their entries first.
func SplitsMetric(others ask.Peers, own func() Report) prometheus.Collector {
	s := &splitCount{others: others, own: own}
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "guesthand_versions_differ",
		Help: "Jobs of which hosts that share a queue keep serving different versions."}, s.count)
}

type splitCount struct {
	others ask.Peers
	own    func() Report

	mu             chans.Mutex // guards what follows
	hashes         []string
	changed, asked time.Time
	jobs           int
}

func (s *splitCount) count() float64 {
	ctx, cancel := context.WithTimeout(context.Background(), splitsBudget)
	defer cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	hashes, ok := s.readHashes(ctx)
	if ok && !slices.Equal(hashes, s.hashes) {
		s.hashes, s.changed = hashes, time.Now()
	}
	switch again := min(max(s.asked.Sub(s.changed), soonestAgain), latestAgain); {
	case !ok: // guesthand_queue_up shows a broker that does not answer, and the last count stays
	case len(hashes) <= 1:
		s.jobs = 0
	case time.Since(s.asked) > again:
		s.asked = time.Now()
		if all, err := reports(ctx, s.others, ask.Question{Report: true}, s.own()); err == nil {
			s.jobs = len(splitsOf(ctx, s.others, all.Items))
		}
	}
	return float64(s.jobs)
}

// readHashes returns the different values of Entry.Serving, and whether all brokers have answered. It is empty without other hosts.
func (s *splitCount) readHashes(ctx context.Context) ([]string, bool) {
	hashes := map[string]bool{}
	for broker, f := range s.others.Fleets {
		if s.others.Config().Brokers[broker].NeedsStore() {
			continue
		}
		texts, err := f.Entries(ctx)
		if err != nil {
			return nil, false
		}
		for _, text := range texts {
			var e Entry
			_ = json.Unmarshal(text, &e) // without its hash, the host is asked
			hashes[e.Serving] = true
		}
	}
	if len(hashes) > 0 {
		hashes[servingOf(s.own().HostStatus)] = true
	}
	return slices.Sorted(maps.Keys(hashes)), true
}
