// Package cohort counts messages that belong together, and sends a closing message when all have ended. Hosts agree through
// a bucket, and none of them leads.
//
// Each member has a number. A page has the states of 512 members (page.go). The head has the sums of each page, and decides
// when the cohort ends (head.go). Both change only by compare-and-swap (cell.go). Messages and results are in blobs (blob.go).
// Any step can be repeated after a crash:
//
//   - Adding (add.go) stores the messages, numbers them in the head, sends them, and leaves a receipt. The receipt makes a
//     repeated addition change nothing.
//   - Counting (count.go) writes results, pages and head, and only then is the message settled. A member that arrives
//     again ends as it was counted, without a run.
//   - Closing (close.go) fixes the counts in the head, and then sends them.
//
// If a host dies between storing and sending, another one finds the cohort in the index (index.go) and sends the rest (sweep.go).
// That sweep also ends cohorts that wait for something that may never come (stuck.go). free.go deletes cohorts and their results,
// and erase.go what they have of one customer.
package cohort

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// BucketName is the name of the bucket.
const BucketName = "guesthand.cohorts"

// Format is the version of a head, which also stands for the other values of its cohort, and of the index.
const Format = 1

// The bounds.
const (
	MaxMembers     = 1_000_000
	MaxResult      = 1 << 20 // of a member, in bytes
	DefaultTimeout = 7 * 24 * time.Hour
	MaxTimeout     = 365 * 24 * time.Hour
	// keep is how long a cohort stays in the store after its deadline.
	keep = 7 * 24 * time.Hour
	// atOnce is how many requests one call makes at the same time.
	atOnce = 8
)

// ErrClosed is the answer of a cohort that is sealed or has ended.
var ErrClosed = errors.New("the cohort is closed")

// refusal is an error of a known kind with a text of its own.
type refusal struct {
	kind error
	text string
}

func (r refusal) Error() string { return r.text }
func (r refusal) Unwrap() error { return r.kind }

// Refuse returns an error that is of a kind, without that kind's text.
func Refuse(kind error, format string, args ...any) error {
	return refusal{kind, fmt.Sprintf(format, args...)}
}

// Refused reports whether it is useless to repeat a call.
func Refused(err error) bool { return errors.As(err, new(refusal)) }

// Unknown returns the error for an id that names no cohort.
func Unknown(id string) error {
	return Refuse(drivers.ErrNotFound, "there is no cohort %.40q; a cohort is deleted on request, or 7 days after its timeout", id)
}

// NoStore returns the error for a queue whose broker keeps no values.
func NoStore(queue string) error {
	return Refuse(drivers.ErrUnsupported, "the broker of queue %s cannot store cohorts; name one that can under [store]", queue)
}

// Options connects a Store to its host.
type Options struct {
	Bucket interface {
		drivers.Bucket
		drivers.Replacer
	}
	// Existing reads the same bucket without creating it.
	Existing drivers.Bucket
	// Queue describes a queue. It refuses one that keeps its cohorts in another store.
	Queue func(ctx context.Context, name string) (drivers.Info, error)
	Send  func(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error)
	// Ready refuses if a running host would not count members.
	Ready func(context.Context) error
	// Open returns a queue, for its counts and dead letters.
	Open func(ctx context.Context, name string) (drivers.Queue, error)
	// Held returns the ids of the cohorts whose members this host has received and not yet settled.
	Held func() map[string]bool
	// AllTell reports whether every host notes such members in the head of a cancelled cohort. Older hosts do not.
	AllTell func(context.Context) (bool, error)
	// Whose returns the handler and the customer of a message, and Erased whether that customer was erased after its send. Both may be nil.
	Whose  func(queue string, d *drivers.Delivery) (handler, customer string)
	Erased func(queue string, d *drivers.Delivery) bool
	Logger *slog.Logger
}

// Store has the cohorts of one broker. Its methods may be called concurrently.
type Store struct {
	o      Options
	heads  cells[string, head]
	pages  cells[pageName, page]
	index  shardIndex
	blobs  blobStore
	active atomic.Bool // this host has read a head since the last sweep

	// replays has a second page for each page of a cohort with Hold. It notes the replays that have begun (letters.go).
	replays cells[pageName, page]
}

// New returns a store. It does no I/O yet.
func New(o Options) *Store {
	if o.Whose == nil {
		o.Whose = func(_ string, d *drivers.Delivery) (string, string) { return d.Job, "" }
	}
	if o.Erased == nil {
		o.Erased = func(string, *drivers.Delivery) bool { return false }
	}
	s := &Store{o: o}
	s.heads = cells[string, head]{o: &s.o, key: headKey, decode: decodeJSON[head], encode: encodeJSON[head]}
	s.pages = cells[pageName, page]{o: &s.o, key: pageName.key, decode: decodePage, encode: encodePage}
	s.replays = cells[pageName, page]{o: &s.o, key: pageName.replaysKey, decode: decodePage, encode: encodePage}
	s.index = shardIndex{o: &s.o, shards: cells[int, shard]{o: &s.o, key: shardKey, decode: decodeJSON[shard], encode: encodeJSON[shard]}}
	s.blobs = blobStore{o: &s.o}
	return s
}

const idLength = 24

// ID returns a digest of its arguments, in the form of a cohort's id.
func ID(parts ...string) string {
	h := sha256.New()
	for _, part := range parts {
		fmt.Fprintf(h, "%d:%s", len(part), part)
	}
	return hex.EncodeToString(h.Sum(nil))[:idLength]
}

// ValidID reports whether a text has the form of an id.
func ValidID(id string) bool {
	return len(id) == idLength && strings.Trim(id, "0123456789abcdef") == ""
}

// life names one cohort for ever. An id alone can return after its cohort was deleted, while dead letters still have it.
type life struct {
	id     string
	opened int64 // Unix milliseconds
}

func (l life) key(kind, name string) string {
	return l.id + "-" + strconv.FormatInt(l.opened, 36) + "-" + kind + "-" + name
}

// Ref is a message's place in a cohort.
type Ref struct {
	life
	number  int
	Replays int // how often the message was replayed
}

// RefOf reads a message's place from its headers. Only hosts set them, so they have this spelling.
func RefOf(h drivers.Header) (r Ref, isMember bool) {
	member := h[abi.HeaderCohortMember]
	if len(member) == 0 {
		return r, false
	}
	r.id, _ = h.Get(abi.HeaderCohort)
	number, opened, _ := strings.Cut(member[0], "/")
	var badNumber, badTime error
	r.number, badNumber = strconv.Atoi(number)
	r.opened, badTime = strconv.ParseInt(opened, 36, 64)
	if len(h[abi.HeaderReplays]) > 0 {
		r.Replays = h.Count(abi.HeaderReplays)
	}
	return r, badNumber == nil && badTime == nil && r.number >= 0 && ValidID(r.id)
}

// Cohort returns the cohort's id.
func (r Ref) Cohort() string { return r.id }

func (r Ref) writeTo(h drivers.Header) {
	h.Set(abi.HeaderCohort, r.id)
	h.Set(abi.HeaderCohortMember, strconv.Itoa(r.number)+"/"+strconv.FormatInt(r.opened, 36))
}
