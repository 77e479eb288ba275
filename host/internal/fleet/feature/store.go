package feature

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/restores"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// Store declares something that hosts keep, and what each event means for it. Each event needs an answer in Says, which the manual
// shows. It may be "nothing", with a reason. An event calls the functions of all stores that have one, in the order of their list.
type Store struct {
	Name string // also the label of its gauges
	// Manual is the page in docs that explains the store.
	Manual string

	// Bucket is its bucket at the brokers. In a bucket that stores share, Keys has the beginnings of its own keys. Files has the patterns
	// of its names in the data directory. Elsewhere describes any other place.
	Bucket      string
	Keys, Files []string
	Elsewhere   string

	// Bound includes the age at which entries go. Full says what happens at the bound.
	Bound, Full string
	// A store with a gauge has Remedy or Cache, as in fill.Store. PLACE in Remedy stands for the gauge's place.
	Remedy string
	Cache  bool
	// Answered is as in fill.Store.
	Answered bool

	Erasure Erasing
	Restore Restoring
	Import  Importing
	NewKey  Rekeying
	Older   Older
}

// Erasing is what the erasure of a customer does to a store. Each function finds its work from scratch, so that it can be repeated.
type Erasing struct {
	Says string
	// First stops what would send further messages. It is called before the hosts learn of the erasure.
	First func(context.Context, *Site, *Erasure) error
	// Disk is called on each host, with all erasures that its disk has not had. Each has the same DryRun.
	Disk func(context.Context, *Site, []*Erasure) error
	// Copies is called after Disk. It deletes what that host has copied from its disk to others before it has learnt of the erasures.
	Copies func(context.Context, *Site, []*Erasure) error
	// Shared deletes what the hosts share. It is called on at least one host, when the others have done their part.
	Shared func(context.Context, *Site, *Erasure) error
}

// Restoring is what becomes of a store when its broker goes back to a backup.
type Restoring struct {
	Says string
	// Repair is called on each host that has noticed that, until it succeeds. A host that starts calls it before its first message.
	Repair func(ctx context.Context, s *Site, lost restores.Gap) error
}

// Importing is what `cluster import` does to a store. By default, a bucket's values move unless the cluster has their keys.
type Importing struct {
	Says string
	// Merge returns the value for a key of Store.Bucket that both have.
	Merge func(moved, present []byte) ([]byte, error)
	// Join is called when the buckets have moved. Then the hosts read their lists, and only then the messages move.
	Join func(context.Context, Move) error
}

// Move is an import.
type Move struct {
	// From reads a bucket of the single host, and To opens one of the cluster.
	From, To func(bucket string) cas.ReadBucket
	// Data has the directories that may have been the single host's data directory.
	Data []string
}

// Joining returns the Importing.Join for a shared list with a key of its own.
func Joining[T any](list sharedlist.Kind[T]) func(context.Context, Move) error {
	return func(ctx context.Context, m Move) error {
		in := func(b cas.ReadBucket) sharedlist.Place {
			return sharedlist.Keyed{Key: list.Key, Bucket: b, Existing: b}
		}
		return list.Import(ctx, in(m.From(membership.Bucket)), in(m.To(membership.Bucket)))
	}
}

// Rekeying is what `guesthand rekey` does to a store.
type Rekeying struct {
	Says string
	// Rewrite is called for each broker that can have journals, and adds to done.
	Rewrite func(ctx context.Context, s *Site, broker string, done *Rekeyed) error
}

// Rekeyed counts what was rewritten, and what this host cannot read.
type Rekeyed struct{ Jobs, Secrets, JournalParts, Unreadable int }

// Answers that many stores have.
var (
	Unencrypted = Rekeying{Says: "nothing; it does not use the key"}
	KnownToAll  = Older{Says: "nothing; all releases know it"}
	OwnDisk     = Older{Says: "nothing; each host has its own"}
	NotAtBroker = Restoring{Says: "nothing; it is not at a broker"}
	AsInBackup  = Restoring{Says: "as in the backup"}
	StaysOnDisk = Importing{Says: "stays on the host's disk"}
	Moves       = Importing{Says: "moves, unless the cluster has the key"}
)

// Older is what a host of an older release does to a store.
type Older struct {
	Says string
	// Lacks, unless it is nil, finds such a host by its entry. Says then continues the words "an older guesthand, which".
	Lacks func(entry json.RawMessage) bool
	// InUse reports whether such a host does harm now, which `status` then reports. It may be nil.
	InUse func(context.Context, *Site) bool
}

// Lacks returns an Older.Lacks that reads the fields of T. One damaged entry must not hide the others, so it lacks nothing.
func Lacks[T any](lacks func(T) bool) func(json.RawMessage) bool {
	return func(text json.RawMessage) bool {
		var e T
		return json.Unmarshal(text, &e) == nil && lacks(e)
	}
}

// OlderError names a host that is too old for something.
type OlderError struct{ Host, Which string }

func (e *OlderError) Error() string {
	return fmt.Sprintf("host %s runs an older guesthand, which %s; upgrade all hosts first", e.Host, e.Which)
}

// Check returns an *OlderError if such a host runs at one of some brokers. Any other error means that a broker has not answered.
func (o Older) Check(ctx context.Context, s *Site, brokers ...string) error {
	entries, err := s.entries(ctx, brokers)
	if found := o.find(entries); found != nil {
		return found[0]
	}
	return err
}

func (o Older) find(entries []json.RawMessage) (found []*OlderError) {
	for _, text := range entries {
		var e struct {
			Worker string `json:"worker"`
		}
		if o.Lacks != nil && o.Lacks(text) && json.Unmarshal(text, &e) == nil {
			found = append(found, &OlderError{e.Worker, o.Says})
		}
	}
	return found
}

// entries returns what the other hosts at some brokers have announced.
func (s *Site) entries(ctx context.Context, brokers []string) (all []json.RawMessage, failed error) {
	for _, broker := range brokers {
		if !s.Config().Brokers[broker].NeedsStore() {
			some, err := s.Peers.Fleets[broker].Entries(ctx)
			all, failed = append(all, some...), errors.Join(failed, err)
		}
	}
	return all, failed
}

// Brokers returns the brokers at which the host's queues keep values.
func (s *Site) Brokers() []string { return slices.Sorted(maps.Keys(s.Peers.Fleets)) }

// olderTime is how long the brokers may take to show the other hosts.
const olderTime = 3 * time.Second

// OlderHosts lists the hosts that are too old for something that is in use.
func (s *Site) OlderHosts(ctx context.Context) (all []problems.Problem) {
	ctx, cancel := context.WithTimeout(ctx, olderTime)
	defer cancel()
	entries, _ := s.entries(ctx, s.Brokers()) // a broker that does not answer is a problem already
	for _, store := range s.Declared {
		if found := store.Older.find(entries); found != nil && store.Older.InUse != nil && store.Older.InUse(ctx, s) {
			for _, e := range found {
				p := problems.New(problems.OlderHost, "", "", "an older guesthand "+e.Which+"; upgrade or stop it", time.Time{})
				p.Workers = []string{e.Host}
				all = append(all, p)
			}
		}
	}
	return all
}

// NewBoard returns a board that knows the remedies of some stores.
func NewBoard(stores []Store) *fill.Board {
	b := &fill.Board{Declared: map[string]fill.Store{}}
	for _, s := range stores {
		b.Declared[s.Name] = fill.Store{Remedy: s.Remedy, Cache: s.Cache, Answered: s.Answered}
	}
	return b
}

// Existing returns a bucket without creating it.
func (s *Site) Existing(broker, name string) Bucket {
	return s.Bucket(broker, drivers.BucketOptions{Name: name, Existing: true})
}
