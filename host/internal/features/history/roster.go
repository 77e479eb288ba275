package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

const (
	rosterKey    = "ledgers"
	rosterFormat = 1
	// maxRoster is the size of the roster in bytes, beyond which its oldest entries become one.
	maxRoster = 128 << 10
	// A host looks at its ledger every lookEvery. It renews its entry if there is a new kind of loss, and otherwise every noteEvery.
	lookEvery = 2 * time.Second
	noteEvery = 30 * time.Second
	// rosterTime is how long a store may take.
	rosterTime = 3 * time.Second
	// earlierHosts is the id and the name of the entry that stands for several.
	earlierHosts = "several earlier hosts"
)

// entry is what the last process on a ledger has said about it.
type entry struct {
	ledger.About
	Host    string    `json:"host"`
	Process string    `json:"process"`
	Noted   time.Time `json:"noted"`
	Stopped bool      `json:"stopped,omitempty"`
	// HandedOver is true if the history had all runs at the stop.
	HandedOver bool `json:"handed_over,omitempty"`
}

// span returns between which times the ledger may have runs. A host that was killed may have worked until its next note was due.
func (e *entry) span() (from, until time.Time) {
	if e.Stopped {
		return e.First, e.Last
	}
	if from = e.First; from.IsZero() {
		from = e.Noted
	}
	return from, e.Noted.Add(noteEvery + lookEvery)
}

type rosterValue struct {
	Ledgers []entry `json:"ledgers"` // the latest note last
}

// roster lists the ledgers of all hosts, living or gone. Each broker that hosts share has it in one value. The database has it too,
// because some brokers keep no values.
type roster struct {
	site    *feature.Site
	brokers []hostsBucket
	store   *pghistory.Store // or nil
	// unasked is true if a broker may have other hosts, and cannot pass questions to them.
	unasked bool
}

// hostsBucket is the bucket of the hosts at a broker. Reading through existing does not create it.
type hostsBucket struct{ bucket, existing cas.ReadBucket }

func newRoster(s *feature.Site, store *pghistory.Store) *roster {
	r := &roster{site: s, store: store}
	for broker := range s.Peers.Fleets {
		switch b := s.Config().Brokers[broker]; {
		case b.Alone():
		case b.NeedsStore():
			r.unasked = true
		default:
			r.brokers = append(r.brokers, hostsBucket{s.Bucket(broker, drivers.BucketOptions{Name: membership.Bucket}),
				s.Bucket(broker, drivers.BucketOptions{Name: membership.Bucket, Existing: true})})
		}
	}
	return r
}

// keep returns for how long runs should be found.
func (r *roster) keep() time.Duration {
	c := r.site.Config()
	if o, set := OptionsOf(c); set {
		return o.Keep
	}
	if c.Ledger.Keep == 0 {
		return maxKeep
	}
	return c.Ledger.Keep
}

func (r *roster) run(ctx context.Context, l *ledger.Ledger) {
	if len(r.brokers) == 0 && r.store == nil {
		return
	}
	var last entry
	for again := true; again; again = clock.Sleep(ctx, lookEvery) {
		e, err := r.own(ctx, l)
		if err == nil && time.Since(last.Noted).Abs() < noteEvery && e.losses() == last.losses() {
			continue
		}
		if err == nil {
			err = r.note(ctx, e)
		}
		if err != nil { // a store that does not answer is a problem already
			r.site.Log.Debug("could not note this host's ledger in the roster", logkey.Error, err)
			continue
		}
		last = e
	}
}

// losses changes when other hosts would say something new about the ledger.
func (e *entry) losses() string {
	return fmt.Sprint(e.ID, e.First.IsZero(), e.Deleted.IsZero(), e.Full, len(e.Gaps))
}

// leave notes that the host stops.
func (r *roster) leave(ctx context.Context, l *ledger.Ledger, handedOver bool) {
	e, err := r.own(ctx, l)
	if err == nil {
		e.Stopped, e.HandedOver = true, handedOver
		err = r.note(ctx, e)
	}
	if err != nil { // the host then counts as killed
		r.site.Log.Debug("could not note in the roster that this host stops", logkey.Error, err)
	}
}

func (r *roster) own(ctx context.Context, l *ledger.Ledger) (e entry, err error) {
	e = entry{Host: r.site.Name, Noted: time.Now().UTC()}
	if r.site.Host != nil {
		e.Process = r.site.Host.ID
	}
	e.About, err = l.Describe(ctx)
	return e, err
}

func (r *roster) note(ctx context.Context, e entry) error {
	ctx, cancel := context.WithTimeout(ctx, rosterTime)
	defer cancel()
	var errs []error
	for _, s := range r.brokers {
		errs = append(errs, cas.Retry(cas.Jitter(ctx), func() error {
			all, old, err := readRoster(ctx, s.bucket)
			if err != nil {
				return err
			}
			text, err := withEntry(all, e, e.Noted.Add(-r.keep()))
			if err != nil {
				return err
			}
			return cas.Swap(ctx, s.bucket, []byte(rosterKey), old, text, 0)
		}))
	}
	if r.store != nil {
		text, err := json.Marshal(e)
		if err == nil {
			err = r.store.Describe(ctx, e.ID, text)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func readRoster(ctx context.Context, b drivers.Bucket) (all []entry, text []byte, err error) {
	if text, err = cas.Read(ctx, b, []byte(rosterKey)); text == nil {
		return nil, nil, err
	}
	var v rosterValue
	if err = stored.Check("the roster of ledgers", text, rosterFormat); err == nil {
		err = json.Unmarshal(text, &v)
	}
	return v.Ledgers, text, err
}

// withEntry returns the roster's value with a new note, and without the ledgers that have had no run since oldest.
func withEntry(all []entry, e entry, oldest time.Time) ([]byte, error) {
	all = append(slices.DeleteFunc(all, func(old entry) bool {
		_, until := old.span()
		return old.ID == e.ID || until.Before(oldest)
	}), e)
	for {
		text, err := json.Marshal(rosterValue{all})
		if err != nil || len(text) <= maxRoster || len(all) <= 2 {
			return text, err
		}
		all = shortened(all)
	}
}

// shortened puts one entry in the place of the first quarter. Ledgers that the database has taken need none.
func shortened(all []entry) []entry {
	n := max(2, len(all)/4)
	sum := entry{About: ledger.About{ID: earlierHosts}, Host: earlierHosts, Stopped: true}
	for _, e := range all[:n] {
		if from, until := e.span(); !e.HandedOver && !from.IsZero() {
			if sum.First.IsZero() || from.Before(sum.First) {
				sum.First = from
			}
			sum.Last = clock.Later(sum.Last, until)
		}
	}
	return append([]entry{sum}, all[n:]...)
}

// read returns the latest note about each ledger that a broker or the database has.
func (r *roster) read(ctx context.Context, inStore map[string]pghistory.Ledger) (map[string]entry, error) {
	ctx, cancel := context.WithTimeout(ctx, rosterTime)
	defer cancel()
	all := map[string]entry{}
	add := func(e entry) {
		if known, ok := all[e.ID]; !ok || e.Noted.After(known.Noted) {
			all[e.ID] = e
		}
	}
	var errs []error
	for _, s := range r.brokers {
		some, _, err := readRoster(ctx, s.existing)
		errs = append(errs, err)
		for _, e := range some {
			add(e)
		}
	}
	for _, l := range inStore {
		var e entry
		if l.Entry != nil {
			errs = append(errs, json.Unmarshal(l.Entry, &e))
			add(e)
		}
	}
	return all, errors.Join(errs...)
}
