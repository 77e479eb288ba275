// Package merge implements the handler settings unique and debounce: it decides which messages with the same merge key
// need no run of their own. The hosts coordinate through one bucket entry for each key, which they change by
// compare-and-swap.
//
// An entry never holds a payload. A message is merged only into a message that the broker still has, or that has run.
// So a lost entry or a dead host can cause more runs, but never fewer.
package merge

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// Bucket is the key-value bucket that stores the entries of all merge keys.
var Bucket = drivers.BucketOptions{Name: "guesthand.merges", MaxKeys: 2_000_000, MaxBytes: 512 << 20}

const (
	format = 1
	// keepWaiting is how long an entry is kept after its message is due. The time is long because the message may
	// return from the broker behind a long backlog.
	keepWaiting = 24 * time.Hour
	// keepStarted is how long an entry is kept after a run has started, so that older messages which arrive late are
	// still merged.
	keepStarted = time.Hour
)

// Message is a delivery, together with the values that select its entry in the bucket.
type Message struct {
	*drivers.Delivery
	Queue, Handler string
	Value          string // the message's value at the configured merge key
	Ticket         string // the ticket under which the message's result is kept, or ""
	Tree           string // the mark of the message's tree
	// Routed is true if the handler may get messages of several jobs.
	Routed bool
	// Starts is true if all other rules let the message run now.
	Starts bool
	// Once is the message's key in its handler's inbox, the idempotency table that lets only one copy of a message run.
	// Once is nil if the handler has no inbox.
	Once []byte
	// Unseen is true if the inbox was queried, and has no record of a run of any copy of the message.
	Unseen bool
}

// Answer says what becomes of a message. The zero value lets it run.
type Answer struct {
	Into string // if not "", the message is merged: Into is the id of the message that runs in its place
	// IntoTicket is the Ticket of the message that Into names. It is "" if an older host has written the entry.
	IntoTicket string
	IntoTree   string    // is to Tree what IntoTicket is to Ticket
	Until      time.Time // if not zero, the message must wait, and the caller should ask again at this time
	// Full is true if the bucket had no room for the entry. The answer is still valid, but the message may cause one
	// more run than necessary.
	Full bool
	// AskInbox is true if nothing is decided yet. Other messages would be merged into this message, so it must be
	// certain that it will really run. The caller must query the handler's inbox, and ask again with Message.Unseen
	// set.
	AskInbox bool
	// TellInbox is true if the caller must record the merge in the handler's inbox. Otherwise a late duplicate of the
	// merged message would count as the newest message.
	TellInbox bool
}

// Store reads and changes the entries of all merge keys. Its methods may be called concurrently.
type Store struct {
	bucket  limit.Bucket
	shards  [256]shard
	lags    clockLags
	created time.Time
}

// shard is the lock and the cache for the keys whose digest has the same first byte.
type shard struct {
	// mu keeps the slots of one host from making each other's compare-and-set fail.
	mu chans.Mutex
	// key and value cache the entry that the last update read and did not change. value is nil if nothing is cached.
	key, value []byte
}

// New returns a store. It does not use the bucket before the first message.
func New(b limit.Bucket) *Store {
	return &Store{bucket: b, lags: clockLags{youngest: map[string]arrival{}}, created: time.Now()}
}

// digest returns a hash of the given texts. Bucket keys are hashes because the value of a merge key may be long or
// secret.
func digest(parts ...string) []byte {
	h := sha256.New()
	for _, part := range parts {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		h.Write([]byte(part))
	}
	return h.Sum(nil)[:16]
}

// fingerprint returns a 64-bit digest, which identifies a message in the lists of an entry.
func fingerprint(parts ...string) uint64 { return binary.BigEndian.Uint64(digest(parts...)) }

// update reads an entry, lets decide change it, and writes it by compare-and-swap. It starts again if another host has
// changed the entry meanwhile. decide returns how long to keep the entry, or 0 if it has changed nothing.
//
// If starts is true, the message has just read its entry, so the first try uses the shard's cached copy. The copy may
// be out of date, so the answer of that try counts only if its write succeeds.
func update[E any](ctx context.Context, s *Store, sum []byte, starts bool,
	decide func(*E) (Answer, time.Duration)) (Answer, error) {
	shard := &s.shards[sum[0]]
	shard.mu.Lock()
	defer shard.mu.Unlock()
	key := hex.AppendEncode(nil, sum)
	old := shard.value
	shard.value = nil
	for copied := starts && old != nil && bytes.Equal(key, shard.key); ctx.Err() == nil; copied = false {
		var err error
		if !copied {
			if old, err = s.read(ctx, key); err != nil {
				return Answer{}, err
			}
		}
		var entry E
		if err := decode(key, old, &entry); err != nil {
			return Answer{}, err
		}
		answer, keep := decide(&entry)
		if keep != 0 {
			err = s.write(ctx, key, old, entry, keep)
		}
		overtaken := errors.Is(err, cas.ErrConflict)
		if overtaken || copied && (keep == 0 || errors.Is(err, drivers.ErrQuota)) {
			continue
		}
		if keep == 0 {
			shard.key = key
			shard.value = old
		}
		return answer, err
	}
	return Answer{}, ctx.Err()
}

// read returns the stored bytes of an entry, or nil if the entry does not exist.
func (s *Store) read(ctx context.Context, key []byte) ([]byte, error) {
	value, err := s.bucket.Get(ctx, key)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	// The copy makes sure that an empty entry is not nil, which would mean a missing entry.
	return append([]byte{}, value...), stored.Check("the entry of a key", value, format)
}

func decode(key, value []byte, entry any) error {
	if value == nil {
		return nil
	}
	if err := json.Unmarshal(value, entry); err != nil {
		return fmt.Errorf("entry %s of bucket %s is damaged; delete it: %w", key, Bucket.Name, err)
	}
	return nil
}

func (s *Store) write(ctx context.Context, key, old []byte, entry any, keep time.Duration) error {
	return cas.SwapJSON(ctx, s.bucket, key, old, entry, keep)
}

// until returns the answer for a message that may run from due on. now must be the time of the decision: with a later
// one, the message could start although its entry says that it waits.
func until(due, now time.Time) Answer {
	if now.Before(due) {
		return Answer{Until: due}
	}
	return Answer{}
}
