package customers

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/logkey"
)

// The list is one value in the bucket of the hosts. A second value changes after each change of the list, so that hosts need not
// read all of it to find out.
const (
	listKey    = "customers"
	versionKey = "customers.version"
	listFormat = 1
	// maxList is the size of the list in bytes, which is enough for 4,000 customers. A full list forgets its oldest erasures, but
	// none that is younger than leastLife.
	maxList   = 504 << 10
	leastLife = 30 * 24 * time.Hour
	// A host that has missed the question reads the list within readEvery.
	readEvery = 5 * time.Second
	storeTime = 5 * time.Second
)

// limit is that of the token which has paused or erased a customer. Only the messages within it are meant.
type limit struct {
	Places []string `json:"places,omitempty"`
	Plans  []string `json:"plans,omitempty"`
	// Own is true for the customer's own token, which must not end the pause of a token for all customers.
	Own bool `json:"own,omitempty"`
}

func limitOf(c api.Caller) limit { return limit{c.Places, c.Scope.Plans, c.Scope.OnlyCustomer() != ""} }

// includes reports whether a token with this limit may replace or end a mark with the other one.
func (l limit) includes(other limit) bool {
	within := func(all, some []string) bool {
		return len(all) == 0 || (len(some) > 0 && !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) }))
	}
	return within(l.Places, other.Places) && within(l.Plans, other.Plans) && (!l.Own || other.Own)
}

// narrow is true for a token of one customer or team. It is false for the operator's token, and for that of a backend.
func (l limit) narrow() bool { return l.Own || (len(l.Places) > 0 && len(l.Plans) == 0) }

func (l limit) equals(other limit) bool { return l.includes(other) && other.includes(l) }

// mark is a pause or an erasure.
type mark struct {
	Customer string `json:"customer"`
	At       int64  `json:"at"` // in Unix milliseconds
	limit
}

func (m mark) time() time.Time { return time.UnixMilli(m.At).UTC() }

// without removes the marks that m replaces.
func without(marks []mark, m mark) []mark {
	return slices.DeleteFunc(marks, func(old mark) bool { return old.Customer == m.Customer && m.includes(old.limit) })
}

type list struct {
	Paused []mark `json:"paused,omitempty"`
	// Erased is in the order of its times, which all differ. So one time says how far a host has come.
	Erased []mark `json:"erased,omitempty"`
}

// encode returns the value of the list. A narrow token may fill only half of it.
func (l list) encode(by limit) ([]byte, error) {
	room := maxList
	if by.narrow() {
		room /= 2
	}
	for {
		text, err := json.Marshal(l)
		switch {
		case err != nil || len(text) <= room:
			return text, err
		case room < maxList || len(l.Erased) == 0 || time.Since(l.Erased[0].time()) < leastLife:
			return nil, fmt.Errorf("too many customers are paused, or were erased within 30 days; resume some, or try again later: %w",
				drivers.ErrQuota)
		}
		for over := len(text) - room; over > 0 && len(l.Erased) > 0 && time.Since(l.Erased[0].time()) >= leastLife; l.Erased = l.Erased[1:] {
			over -= len(text) / len(l.Erased) // about the size of one
		}
	}
}

// known is a list as a host has read it. It does not change.
type known struct {
	list
	paused, erased map[string][]mark // by customer
}

func byCustomer(marks []mark) map[string][]mark {
	all := map[string][]mark{}
	for _, m := range marks {
		all[m.Customer] = append(all[m.Customer], m)
	}
	return all
}

// sharedList is a host's copy of the list.
type sharedList struct {
	site             *feature.Site
	broker           string // "" if no broker can keep the list for all queues
	bucket, existing cas.ReadBucket
	changed          func(*known) // is called after the first reading, and after each change

	now atomic.Pointer[known]
	// tried is closed, and ready is true, when the first reading has ended in any way.
	tried chan struct{}
	ready atomic.Bool

	mu      sync.Mutex
	version []byte // nil if the list must be read
}

func newSharedList(s *feature.Site, changed func(*known)) *sharedList {
	l := &sharedList{site: s, changed: changed, tried: make(chan struct{})}
	l.now.Store(&known{})
	if l.broker = s.CommonBroker(); l.broker != "" {
		l.bucket = s.Bucket(l.broker, drivers.BucketOptions{Name: fleet.Bucket})
		l.existing = s.Bucket(l.broker, drivers.BucketOptions{Name: fleet.Bucket, Existing: true})
	}
	return l
}

func (l *sharedList) follow(ctx context.Context) {
	failed := false
	for again := true; again; again = clock.Sleep(ctx, readEvery) {
		err := l.refresh(ctx)
		if !l.ready.Swap(true) {
			close(l.tried)
		}
		if err != nil && !failed && ctx.Err() == nil {
			l.site.Log.Warn("cannot read which customers are paused or erased, trying again", logkey.Error, err)
		}
		failed = err != nil
	}
}

// refresh reads the list if it has changed.
func (l *sharedList) refresh(ctx context.Context) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	var version []byte
	var read list
	if l.version != nil && (l.broker == "" || l.site.Config().Brokers[l.broker].Alone()) {
		return nil
	}
	if l.broker != "" {
		version, err = cas.Read(ctx, l.existing, []byte(versionKey))
	}
	if err != nil || (l.version != nil && bytes.Equal(version, l.version)) {
		return err
	}
	if version != nil {
		if read, _, err = readList(ctx, l.existing); err != nil {
			return err
		}
	}
	l.version = append([]byte{}, version...)
	l.now.Store(&known{read, byCustomer(read.Paused), byCustomer(read.Erased)})
	l.changed(l.now.Load())
	return nil
}

func readList(ctx context.Context, b drivers.Bucket) (l list, text []byte, err error) {
	if text, err = cas.Read(ctx, b, []byte(listKey)); text == nil {
		return l, nil, err
	}
	if err = stored.Check("the list of paused and erased customers", text, listFormat); err == nil {
		err = json.Unmarshal(text, &l)
	}
	return l, text, err
}

// change edits the list in the store, and applies it here. edit may be called several times.
func (l *sharedList) change(ctx context.Context, by limit, edit func(*list)) error {
	writing, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	err := cas.Retry(cas.Jitter(writing), func() error {
		next, old, err := readList(writing, l.bucket)
		if err != nil {
			return err
		}
		marks := len(next.Paused) + len(next.Erased)
		edit(&next)
		if len(next.Paused)+len(next.Erased) <= marks { // a resume or a repeated erasure always has room
			by = limit{}
		}
		text, err := next.encode(by)
		if err != nil {
			return err
		}
		return cas.Swap(writing, l.bucket, []byte(listKey), old, text, 0)
	})
	if err == nil {
		err = l.bucket.Put(writing, []byte(versionKey), []byte(rand.Text()), 0)
	}
	if err != nil {
		return fmt.Errorf("change the list of paused and erased customers: %w", err)
	}
	l.mu.Lock()
	l.version = nil
	l.mu.Unlock()
	return l.refresh(ctx)
}

// checkHosts refuses a change that not all hosts would follow.
func (l *sharedList) checkHosts(ctx context.Context) error {
	if l.broker == "" {
		return fmt.Errorf("no broker keeps the list of paused and erased customers for all queues; name one under [store]: %w",
			drivers.ErrUnsupported)
	}
	if l.site.Config().Brokers[l.broker].Alone() {
		return nil
	}
	entries, err := feature.Entries[entry](ctx, l.site.Peers.Fleets[l.broker])
	if i := slices.IndexFunc(entries, func(e entry) bool { return !e.Customers }); i >= 0 {
		return api.WithStatus(http.StatusConflict, fmt.Errorf("host %s runs an older guesthand, which would go on with the customer's messages; "+
			"upgrade all hosts first", entries[i].Worker))
	}
	return err
}
