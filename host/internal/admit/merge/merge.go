// Package merge decides which messages with the same key need no run of their own, for the handler keys unique and
// debounce. Hosts agree through one entry for each key, which they change by compare-and-set.
//
// An entry never holds a payload. A message is merged only into one that the broker still has, or that has run. So a
// lost entry or a dead host can cause more runs, but never fewer.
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
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/cas"
	"github.com/guesthand/guesthand/host/limit"
)

// Bucket is where the entries are.
var Bucket = drivers.BucketOptions{Name: "guesthand.merges", MaxKeys: 2_000_000, MaxBytes: 512 << 20}

const (
	format = 1
	// keepWaiting is how long an entry outlasts the wait of its message, which may return behind a long backlog.
	keepWaiting = 24 * time.Hour
	// keepStarted is how long an entry outlasts the start of its run, for older messages that come late.
	keepStarted = time.Hour
)

// Message is a delivery with what names its entry.
type Message struct {
	*drivers.Delivery
	Queue, Handler string
	Value          string // of its key
	Ticket         string // under which its result is kept, or ""
	// Routed is true if the handler may get messages of several jobs.
	Routed bool
	// Starts is true if all other rules let the message run now.
	Starts bool
	// Once is the message's key in its handler's inbox, which lets only one copy of it run. It is nil without an inbox.
	Once []byte
	// Unseen is true if that inbox was asked, and knows no run of any copy.
	Unseen bool
}

// Answer says what becomes of a message. The zero value lets it run.
type Answer struct {
	Into string // the id of the message that runs in its place
	// IntoTicket is the Ticket of that message. It is "" if an older host has written the entry.
	IntoTicket string
	Until      time.Time // when to ask again
	// Full is true if the store had no room for the entry. The answer holds, but the message may cause one run more.
	Full bool
	// AskInbox is true if nothing is decided. The message would stand for others, so it must be Unseen first.
	AskInbox bool
	// TellInbox is true if the inbox must note the merge. Otherwise a late copy of the message would count as the newest.
	TellInbox bool
}

// Store has the entries of all keys. Its methods may be called concurrently.
type Store struct {
	bucket limit.Bucket
	shards [256]shard
	lags   lags
}

// shard stands for a part of all keys.
type shard struct {
	// mu keeps the slots of one host from making each other's compare-and-set fail.
	mu sync.Mutex
	// key and value are the entry that the last update read and did not change. value is nil if there is none.
	key, value []byte
}

// New returns a store. It does not use the bucket before the first message.
func New(b limit.Bucket) *Store {
	return &Store{bucket: b, lags: lags{youngest: map[string]arrival{}}}
}

// digest returns a hash of texts. The value of a key may be long, or a secret.
func digest(parts ...string) []byte {
	h := sha256.New()
	for _, part := range parts {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		h.Write([]byte(part))
	}
	return h.Sum(nil)[:16]
}

// fingerprint is a short digest, for the lists of an entry.
func fingerprint(parts ...string) uint64 { return binary.BigEndian.Uint64(digest(parts...)) }

// update lets decide change an entry, again if another host was faster. decide returns how long to keep the entry, or 0
// if it has changed nothing.
//
// A message that starts has just read its entry, so its first try uses that copy. The copy may be out of date. So this
// try counts only if its write succeeds.
func update[E any](ctx context.Context, s *Store, sum []byte, starts bool,
	decide func(*E) (Answer, time.Duration)) (Answer, error) {
	shard := &s.shards[sum[0]]
	shard.mu.Lock()
	defer shard.mu.Unlock()
	key, old := hex.AppendEncode(nil, sum), shard.value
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
			shard.key, shard.value = key, old
		}
		return answer, err
	}
	return Answer{}, ctx.Err()
}

// read returns an entry as it is stored: nil if there is none.
func (s *Store) read(ctx context.Context, key []byte) ([]byte, error) {
	value, err := s.bucket.Get(ctx, key)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return append([]byte{}, value...), stored.Check("the entry of a key", value, format) // an empty one is not nil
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
	value, err := json.Marshal(entry)
	if err != nil {
		return err
	}
	return cas.Swap(ctx, s.bucket, key, old, value, keep)
}

// until returns the answer for a message that may run from due on. now must be the time of the decision: with a later
// one, the message could start although its entry says that it waits.
func until(due, now time.Time) Answer {
	if now.Before(due) {
		return Answer{Until: due}
	}
	return Answer{}
}
