// Package drivers is the contract between the host and a broker: what a driver must do,
// and the plain data that passes between the two. Each driver is a package of its own below
// this one and imports its broker's client. The host imports only this package.
//
// A message takes three steps. Receive hands it out as a Delivery under a lease. Renew
// extends the lease while a handler runs. Settle tells the broker what becomes of the
// message. The host makes every decision. A driver carries it out and reports errors; it
// never retries a settlement by itself.
//
// Persist first, release second: whatever a settlement must leave behind (a tally, a dead
// letter) is stored before the broker is told to let the message go. A crash in between
// may repeat a message but never loses one.
package drivers

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
)

// Sentinel errors. Every other error is an ordinary failure, and the host tries again.
var (
	// ErrLeaseLost: the broker has given the message to another worker, or is about to.
	ErrLeaseLost = errors.New("lease lost")
	// ErrClosed: the queue or driver was closed.
	ErrClosed = errors.New("closed")
	// ErrNotFound: there is no such dead letter, message, key or bucket.
	ErrNotFound = errors.New("not found")
	// ErrExists: the key already has a value.
	ErrExists = errors.New("exists already")
	// ErrQuota: the bucket is full.
	ErrQuota = errors.New("over the quota")
	// ErrFull: a value was not stored, because the whole broker is full. Unlike ErrQuota, that passes when messages end.
	ErrFull = errors.New("the broker is full")
	// ErrUnsupported: this broker cannot do it, so trying again is pointless.
	ErrUnsupported = errors.New("not supported by this broker")
	// ErrTooLarge: the message exceeds the broker's own size limit.
	ErrTooLarge = errors.New("message too large for the broker")
	// ErrInvalid: the message cannot be sent as it is, for example because of a header's value.
	ErrInvalid = errors.New("invalid message")
)

// Refused reports whether the broker can never carry out the request, so that trying again is useless.
func Refused(err error) bool {
	return errors.Is(err, ErrInvalid) || errors.Is(err, ErrTooLarge) || errors.Is(err, ErrUnsupported)
}

// Driver is one configured broker. Its methods may be called concurrently.
type Driver interface {
	// OpenQueue prepares a queue. It connects, checks the broker's version and limits, and
	// creates what is missing if o.Create is set. It never alters what others created.
	//
	// An error means that the operator must change something, and says what. ctx bounds only
	// the opening.
	OpenQueue(ctx context.Context, o QueueOptions) (Queue, error)
	// Ping returns nil if the broker answers.
	Ping(ctx context.Context) error
	// Close closes the connection and every queue that is still open. It is safe to call twice.
	Close(ctx context.Context) error
}

// Queue is one named source of messages. Its methods may be called concurrently, except that
// only one goroutine at a time calls Receive.
type Queue interface {
	// Info describes the queue. Only Info.Lease may change while the queue is open, because
	// another host or a tool can change it on the broker. Callers read it before each renewal.
	Info() Info

	// Receive waits for messages and returns between 1 and max of them. max is at least 1.
	// The caller owns the deliveries and their bytes.
	//
	// When ctx ends, Receive returns ctx's error, but no message gets lost: one that arrives at
	// that moment is returned with a nil error, or kept for the next call or for Close.
	//
	// If the broker is unreachable, Receive reconnects with backoff and keeps waiting. It
	// returns an error only if waiting cannot help.
	//
	// Between calls a driver may leave a request open at the broker, but only for as many
	// messages as the last call asked for and did not get.
	Receive(ctx context.Context, max int) ([]*Delivery, error)

	// Renew starts a new lease for each delivery, in one batch if the broker can. The result
	// has one entry for each delivery: nil, ErrLeaseLost if the broker says so, or another
	// error if the outcome is unknown. If a broker's leases cannot be renewed, all are nil.
	Renew(ctx context.Context, ds []*Delivery) []error

	// Settle tells the broker what becomes of each delivery, in one batch if the broker can.
	// It waits for the broker's confirmation. The result has one entry for each settlement:
	// nil means confirmed, and an unclear answer is an error.
	//
	// The caller may repeat a settlement that returned an error. Repeating does no harm, even
	// if the message was delivered again in the meantime. After one settlement of a delivery
	// is confirmed, a different one for the same delivery changes nothing.
	//
	// If the lease was lost and the broker can tell, the error is ErrLeaseLost. A settlement
	// without a verdict, or with Dead and no Death, is an error and leaves the lease as it is.
	Settle(ctx context.Context, ss []Settlement) []error

	// Send publishes messages and returns after the broker's confirmation. The result has one
	// entry for each message. A message that Message.Outgoing refuses gets an error; the
	// others are still sent. The caller keeps ownership of the messages' bytes.
	//
	// A message with abi.HeaderResentFrom goes only to this queue, like a replayed dead letter.
	Send(ctx context.Context, ms []Message) []Sent

	// Counts asks the broker how many messages the queue holds.
	Counts(ctx context.Context) (Counts, error)

	// Close returns every unsettled delivery to the broker at once, with the carry it came
	// with, so that no attempt is counted. A waiting Receive returns ErrClosed, and so does
	// every later call. Renew and Settle may return ErrLeaseLost instead. It is safe to call
	// Close twice.
	Close(ctx context.Context) error
}

// DeadLetters is implemented by queues whose dead letters can be read. It also works for
// queues that were opened with SendOnly.
type DeadLetters interface {
	// ListDead returns at most limit dead letters, oldest first. It starts after the entry
	// named after, which may be gone by now, or at the oldest if after is "".
	//
	// With QueueOptions.FetchBytes, a page of large letters is shorter. Only an empty page means the end.
	ListDead(ctx context.Context, after string, limit int) ([]DeadLetter, error)
	// GetDead finds dead letters by entry or by message id. A message that died more than
	// once has several. If there are none, the error is ErrNotFound.
	GetDead(ctx context.Context, entryOrID string) ([]DeadLetter, error)
	// ReplayDead sends an entry's message again under the same id, then removes the entry. A
	// crash in between may repeat the message. If there is no such entry, the error is
	// ErrNotFound.
	//
	// Only this queue gets the message, even if other readers got the original. If the driver cannot
	// arrange that, the entry stays, and the error wraps ErrUnsupported and names the remedy.
	//
	// The message starts over: its counts move into Tally.Prior, its state and errors are
	// cleared, and its age counts from now. The header Guesthand-Replays counts its replays, and
	// Guesthand-First-Enqueued-At has the time of its first send.
	ReplayDead(ctx context.Context, entry string) error
	// DropDead deletes an entry. If there is no such entry, the error is ErrNotFound.
	DropDead(ctx context.Context, entry string) error
}

// Finder is implemented by queues with Caps.FindDelayed. Its methods find waiting messages by
// id and return them as they were, without a lease. If there are none, the error is
// ErrNotFound.
type Finder interface {
	FindWaiting(ctx context.Context, id string) ([]*Delivery, error)
	// DropWaiting deletes the messages. Without Caps.FindReady the error for a message that is
	// ready is ErrUnsupported, because a worker may have it already.
	DropWaiting(ctx context.Context, id string) ([]*Delivery, error)
	// PromoteWaiting ends the messages' delays. They are ready at once and keep their id,
	// counts, state and errors. A crash may repeat a message.
	PromoteWaiting(ctx context.Context, id string) ([]*Delivery, error)
}

// TimedFinder is implemented by a Finder that reads through its queue to find an id, and so may give up in a long one.
type TimedFinder interface {
	// PromoteEnqueued is PromoteWaiting, but looks first at the messages from that Delivery.EnqueuedAt on.
	PromoteEnqueued(ctx context.Context, id string, at time.Time) ([]*Delivery, error)
}

// Subqueues is implemented by the queues of a Kind with Fair, at least once a host has opened them
// with QueueOptions.Fair. A subqueue holds ready messages out of the way of the others: Receive does
// not return them. Message.Subqueue and Settlement.Subqueue put them there. They still belong to the
// queue, so Counts and a Finder include them.
//
// A subqueue's name has 1 to 64 lower-case letters and digits. It exists while it has messages.
type Subqueues interface {
	// ListSubqueues returns the subqueues that have messages. It may include those whose messages
	// are all delayed or in flight.
	ListSubqueues(ctx context.Context) ([]string, error)
	// ReceiveFrom returns the first messages of subqueues, of each at most as many as want says. It
	// does not wait for messages, and it may return some together with an error. Only one goroutine
	// at a time calls it, possibly during a Receive.
	//
	// The deliveries are like those of Receive. After a delay, a stall or Close, a message may come
	// from either of the two.
	ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*Delivery, error)
}

// StartRecorder is implemented by queues whose broker runs inside the host's process. When
// both crash, the broker's delivery counts can go back to an older value, so the queue keeps
// its own record of started runs.
//
// The host calls RecordStart just before each run. It is on the hot path and must not make a
// system call.
type StartRecorder interface {
	RecordStart(d *Delivery)
}

// Replier is implemented by queues whose broker can carry replies to producers.
type Replier interface {
	// Reply sends a reply to d.ReplyTo, which is not empty. It returns once the broker confirms
	// the reply, if the broker confirms replies at all. It is not an error if no producer
	// listens at the address. A reply may be sent twice; readers recognise the second by the
	// message's id.
	Reply(ctx context.Context, d *Delivery, r Reply) error
}

// Reply tells the producer how its message ended.
type Reply struct {
	Outcome string // the outcome's name, sent as Guesthand-Outcome
	// Payload is the run's result after a success, and the error text otherwise.
	Payload []byte
}

// Inboxes is implemented by drivers that can receive replies.
type Inboxes interface {
	// OpenInbox creates an address that messages can name in Guesthand-Reply-To. ctx bounds
	// only the opening.
	OpenInbox(ctx context.Context) (Inbox, error)
}

// Inbox receives the replies sent to one address. It buffers a few until Next asks for them.
type Inbox interface {
	Address() string
	// Next waits for a reply until ctx ends or the inbox is closed (ErrClosed).
	Next(ctx context.Context) (Answer, error)
	Close() error
}

// Answer is a received Reply.
type Answer struct {
	ID string // the id of the message that the reply is about
	Reply
}

// Remover is implemented by drivers whose queues outlive the process.
type Remover interface {
	// RemoveQueue deletes a temporary queue with every message and dead letter in it. It
	// removes what OpenQueue creates for this name if QueueOptions.Names is empty. The queue
	// must be closed on every host. It is not an error if nothing is there.
	RemoveQueue(ctx context.Context, name string) error
}

// Evicter is implemented by drivers whose broker can be set to delete data when it is full.
type Evicter interface {
	// Eviction asks the broker, and returns what lets it delete messages or values, with a remedy. It returns "" if nothing does.
	Eviction(ctx context.Context) (string, error)
}

// Replicator is implemented by drivers whose broker is a cluster that can keep several replicas of its data.
type Replicator interface {
	// Replicate adds replicas to everything that guesthand has created on the broker, up to the configured number.
	// It waits until the new replicas are complete, and returns what had fewer. With dry it changes nothing and does not
	// wait. Hosts may be running meanwhile.
	Replicate(ctx context.Context, dry bool) ([]Replicas, error)
}

// Replicas says how many replicas a part of a broker had, and how many it should have.
type Replicas struct {
	Name        string // on the broker
	Has, Wanted int
}

// KeyValue is implemented by drivers whose broker can store small values by key.
type KeyValue interface {
	// OpenBucket opens a bucket and creates it if it is missing. Hosts share a bucket by
	// opening the same name on the same broker. ctx bounds only the opening; the bucket stays
	// open until the driver is closed.
	OpenBucket(ctx context.Context, o BucketOptions) (Bucket, error)
}

// BucketOptions describes a bucket.
type BucketOptions struct {
	// Name matches [a-z0-9][a-z0-9._-]* and has at most 128 bytes. Buckets with different names
	// share nothing.
	Name string
	// MaxKeys and MaxBytes (keys and values together) are the quota; 0 means no limit. Several
	// hosts that write at the same moment may exceed it a little.
	MaxKeys  int
	MaxBytes int64
	// Existing: do not create a missing bucket. OpenBucket or the bucket's methods return
	// ErrNotFound until another caller has created it.
	Existing bool
	// Expendable: the values must never take the room of messages. If the driver knows a limit on the
	// size of its whole broker, it lowers the quota to an eighth of that.
	Expendable bool
	// LeaveRoom is for large values that can wait, such as modules. A write fails with ErrQuota if the broker is nearly
	// full, and never uses what the driver holds back to work off a backlog.
	LeaveRoom bool
}

// Bucket is a set of keys with values. Its methods may be called concurrently and return
// after the broker's confirmation.
//
// A key is any 1 to MaxKey bytes; other lengths are ErrInvalid. A ttl of 0 or less keeps a
// value until it is deleted. A value whose ttl is over disappears within a second.
type Bucket interface {
	// Get returns the value, or ErrNotFound. The caller owns the bytes.
	Get(ctx context.Context, key []byte) ([]byte, error)
	// Put stores a value. The error is ErrQuota if the bucket is full, and ErrTooLarge if the
	// broker does not accept a value of this size.
	Put(ctx context.Context, key, value []byte, ttl time.Duration) error
	// Create stores a value only if the key has none. The broker decides: if several hosts
	// try at once, exactly one gets nil and the others get ErrExists. After any other error the
	// value may or may not be stored.
	Create(ctx context.Context, key, value []byte, ttl time.Duration) error
	// Delete removes a key, or returns ErrNotFound.
	Delete(ctx context.Context, key []byte) error
}

// Replacer is implemented by all buckets. Hosts use it to agree; handlers do not have it.
type Replacer interface {
	// Replace stores a value only if the key has the value old. The broker decides: if several
	// hosts try at once, one of them gets nil. The others get ErrNotFound, because old is not
	// there any more. After any other error the value may or may not be stored.
	Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error
}

// MaxKey is the largest size of a bucket's key, in bytes.
const MaxKey = 256

// QueueOptions is what a driver needs to know to open a queue. Zero values mean the default
// named at each field.
type QueueOptions struct {
	Name     string        // the queue's name in the configuration
	Lease    time.Duration // 0: 30 s
	Create   bool          // create what is missing on the broker
	SendOnly bool          // the caller never receives: it only sends, counts or reads dead letters
	Fair     bool          // the caller uses Subqueues
	Format   string        // one of Kind.Formats, in which other programs write the messages; "": our own
	DeadKeep time.Duration // how long to keep dead letters; 0: for ever
	DeadMax  int           // how many dead letters to keep; 0: no limit
	// Names overrides names on the broker. Its keys are those of [queues.NAME.<driver>].
	Names map[string]string
	// Worker is this host's name in dead letters and logs.
	Worker string
	// HostFindsJobs says that the host finds the job of a message without abi.HeaderJob in the message itself. A copy or a dead letter
	// must then have that header if and only if the original has it.
	HostFindsJobs bool
	// KeepSettings leaves the settings of existing queues alone, even if guesthand created them.
	// Commands that only read set it, because running hosts may use other settings.
	KeepSettings bool
	// FetchBytes is about how many bytes of payloads one call of Receive or ReceiveFrom should bring at most, because the host
	// cannot know their size beforehand. One message may be larger. 0: the driver chooses.
	//
	// Unless it is 0, it also bounds a page of ListDead. The driver must not hold much more while it fetches the page.
	FetchBytes int
	// TempDir is where the driver may keep payloads that its broker has sent beyond FetchBytes. "": the system's folder.
	TempDir string
	// RemakeAfter is how long a part that Names names must be missing until a queue that is open makes it again, if Create is set.
	// Its owner may be replacing it. Meanwhile it is a Fault. 0: ten minutes.
	RemakeAfter time.Duration
}

// Info describes an open queue.
type Info struct {
	Caps Caps
	// Lease is how long a delivery stays ours without renewal, according to the broker.
	Lease time.Duration
	// Retention is how long the broker keeps an unfinished message; 0 means for ever.
	Retention time.Duration
	// MaxPayload is the largest payload that the broker accepts, in bytes; 0 means unknown.
	MaxPayload int
	// DeliveryLimit is the broker's own limit on deliveries. The host warns if it is lower than
	// what a job's policy needs.
	DeliveryLimit DeliveryLimit
	// DeadMax is how many dead letters the broker keeps before it drops the oldest; 0 if it does not limit their number.
	DeadMax int
	// ARN is the queue's name at AWS, or "". A function for Lambda gets it as the source of its event.
	ARN string
	// Findings are remarks about the broker's configuration, shown by `check` and at the start.
	Findings []Finding
}

// DeliveryLimit says after how many deliveries the broker itself drops a message or moves it
// away.
type DeliveryLimit struct {
	Deliveries int // 0: never
	// Setting is the broker's name for the limit and its place: "delivery-limit of queue orders".
	Setting string
	// PerCopy: the broker counts from zero again after a retry or delay, so that only stalls
	// use up the limit.
	PerCopy bool
}

// Finding is one remark about a broker's configuration.
type Finding struct {
	Warning bool // true if it can change how a policy works; false for information
	Text    string
}

// Caps says what a kind of broker can do. It never changes. The conformance suite checks each
// field both ways: that a true one holds, and that a false one does not.
type Caps struct {
	// MaxDelay is the longest delay that the broker accepts; 0 means any. A longer delay is
	// served in several parts.
	MaxDelay time.Duration
	// Granularity is the step to which delays are rounded up.
	Granularity time.Duration
	// Renewable: a lease can be extended while the handler runs.
	Renewable bool
	// Fenced: the broker refuses a settlement from a worker that has lost its lease.
	Fenced bool
	// ExactCounts: the counts of failures, delays and interruptions survive any crash. So does
	// the count of stalls, with the exceptions that the driver's package comment names.
	ExactCounts bool
	// RejectCounted: the counts of a rejected message are kept.
	RejectCounted bool
	// AtomicDead: storing a dead letter and removing its message is one transaction.
	AtomicDead bool
	// BrowseDead: dead letters can be listed without consuming them.
	BrowseDead bool
	// StableIDs: a message keeps its broker id over redeliveries and delays.
	StableIDs bool
	// Ordered: first deliveries come in the order in which the messages were sent.
	Ordered bool
	// DueFirst: a message whose delay is over may overtake new messages, so that many of them
	// hold up the new ones. Otherwise it queues behind the messages that are already ready.
	DueFirst bool
	// DeferredFirst: a message of a Settlement with Deferred passes the ready messages of its level when it is due, for one
	// delivery. Such messages and the others take turns, so that neither kind starves. Other delayed messages pass none.
	DeferredFirst bool
	// Durable: messages survive the end of the host's process.
	Durable bool
	// Keys: the broker suppresses duplicates by Message.Key.
	Keys bool
	// FindDelayed: a delayed message can be found by its id, and be dropped or started early.
	FindDelayed bool
	// FindReady: so can a message that is ready, unless a worker has it.
	FindReady bool
	// Priorities: Receive chooses among ready messages by their Header.Level, as Turns does. Ordered holds within
	// each level. A message keeps its level through delays, stalls and replays.
	Priorities bool
	// SeeksPrefix: KeyLister.ListKeys goes straight to the keys with the prefix, so the bucket's other keys cost nothing.
	// Otherwise a listing reads all keys of the bucket, or the broker has no buckets.
	SeeksPrefix bool
}

// Message is what a producer sends.
type Message struct {
	// ID may be empty; the driver then makes a UUIDv7. Ids may repeat: only Key suppresses
	// duplicates.
	ID  string
	Job string // must not be empty
	// Key makes the broker drop a second message with the same job and key within a window of
	// time. If Caps.Keys is false, a message with a key is refused with ErrUnsupported.
	Key     string
	Headers Header // the producer's headers; the driver adds ours
	Payload []byte
	// NotBefore delays the first delivery; the zero time means now.
	NotBefore time.Time
	// Subqueue, unless it is "", sends the message to the end of this subqueue. Such a message has
	// no key and no delay.
	Subqueue string
	// Priority, unless it is "", is the name of a Level and sets Guesthand-Priority. If Caps.Priorities is false, a
	// message with another one than normal is refused with ErrUnsupported.
	Priority string `json:",omitempty"`
}

// Sent is the result of sending one message.
type Sent struct {
	// ID is the message's id. For a duplicate it is the id of the first message with the same
	// key, or "" if the broker does not report it.
	ID string
	// Duplicate: the broker dropped the message because it already has one with the same key.
	// That counts as a success.
	Duplicate bool
	// Err: the message was refused, or the broker did not confirm it.
	Err error
	// Ticket tells the message from others with its id, if the host keeps its result. For a duplicate
	// it is that of the first message. Drivers leave it empty.
	Ticket string `json:",omitempty"`
}

// FirstError returns the first error among the results of a Send.
func FirstError(sent []Sent) error {
	for _, s := range sent {
		if s.Err != nil {
			return s.Err
		}
	}
	return nil
}

// Delivery is one handing out of a message, under a lease.
type Delivery struct {
	ID      string
	Job     string // as the message names it; may be empty or unknown
	Headers Header // the producer's and ours, as they came
	Payload []byte // the producer's bytes; nil or empty if there are none
	// Subject is the NATS subject or the routing key with which the producer sent the message. It stays the same through
	// retries and replays. It is "" if the broker has none, or if it is one of guesthand's own that only repeats Job.
	Subject string `json:",omitempty"`
	// EnqueuedAt is when the broker accepted the message, or when it was last replayed.
	EnqueuedAt time.Time
	// Order says which of two messages was sent later, if EnqueuedAt is too coarse for that. A Requeue keeps it.
	Order Order
	// Provisional is true if the message has no id or no time, so that the driver made one up. After a crash it would
	// get another one. A Requeue stores both with the message.
	Provisional bool
	// Numbered is true if the message has no id, so that ID is made from a counter of the broker. See NumberedAt.
	Numbered bool `json:",omitempty"`
	// NotBefore is when the message is due, or zero if it is ready. Only a Finder sets it.
	NotBefore time.Time
	// Received is when the lease began, or slightly earlier.
	Received time.Time
	// Carry is what earlier deliveries left, including the stalls noticed with this delivery.
	Carry Carry
	// Stalled is how many of the stalls were noticed with this delivery. The next delivery
	// starts at 0 again, even if this one is only put back.
	Stalled int
	// Redelivered is true if the message was handed out before, for whatever reason.
	Redelivered bool
	// Held is true if the stalls may include deliveries that never ran: a worker died while the
	// message was waiting there.
	Held bool
	// Unrecorded is true if the stalls are only the broker's count of deliveries, which other readers raise too, and no host
	// has recorded a run. A Requeue with fewer stalls then makes a record that outlasts the process. If that is impossible,
	// the next delivery has the stalls again, and Unrecorded is false.
	Unrecorded bool `json:",omitempty"`
	// ReplyTo is the address for a reply, or "" if the producer expects none. It comes from
	// the broker's own field or from Guesthand-Reply-To, and only the driver interprets it.
	ReplyTo string
	// Key is the producer's deduplication key, or "". It comes from Guesthand-Key.
	Key string
	// MaxAttempts and MaxDelays are limits that the producer set. They apply if they are smaller
	// than the policy's; 0 means none.
	MaxAttempts, MaxDelays int
	// Broken describes the part of the message that could not be understood, or is "". If the
	// whole envelope is unreadable, Payload has the raw bytes.
	Broken string
	// Token belongs to the driver.
	Token any
}

// NumberedAt returns when a broker gave the number from which the message's id is made, or zero if the id is not made from one.
// After a restore, only this time tells a new message from an old one with the same id. A driver that copies a Numbered message
// with its id puts the time into abi.HeaderNumberedAt.
func (d *Delivery) NumberedAt() time.Time {
	if d.Numbered {
		return d.EnqueuedAt
	}
	text, ok := d.Headers.Get(abi.HeaderNumberedAt)
	if !ok {
		return time.Time{}
	}
	at, _ := time.Parse(time.RFC3339Nano, text) // zero if a producer uses the name for something else
	return at
}

// Order is a message's place among the others of its queue. Within a Series, later messages have higher numbers, from 1
// on. Nothing is known about two messages of different series. In the series "", EnqueuedAt is the order. There, a
// Number other than 0 is the broker's sequence, which decides instead if the clock was set back. A queue can have two sequences,
// which differ in the highest bit.
type Order struct {
	Series string
	Number uint64
}

// Carry is what travels with a message from one delivery to the next. The driver keeps it
// until the message is finished.
type Carry struct {
	Tally
	// State belongs to the handler and has at most abi.MaxState bytes.
	State []byte
	// Errors are the latest failures, oldest first, at most MaxErrors.
	Errors []RunError
}

const (
	// MaxErrors is how many failures a message remembers.
	MaxErrors = 5
	// MaxErrorText is the largest size of each failure's text, in bytes.
	MaxErrorText = 512
	// MaxErrorLog is the largest size of a dead letter's log, in bytes.
	MaxErrorLog = 2 << 10
)

// RunError is one failed run, as dead letters show it.
type RunError struct {
	Attempt int       `json:"attempt"`
	At      time.Time `json:"at"`
	Outcome string    `json:"outcome"`
	Cause   string    `json:"cause"`
	Text    string    `json:"text"`
	// Log is the end of the run's log and the stack of a crash. Only the last failure of a dead letter has one.
	Log string `json:"log,omitempty"`
}

// Abridge returns a text of at most n bytes. It takes out the middle, because many errors name their cause at the end.
func Abridge(text string, n int) string {
	const gap = " ... "
	if len(text) <= n {
		return text
	}
	if n <= 2*len(gap) {
		return strings.ToValidUTF8(text[:n], "")
	}
	head := (n - len(gap)) / 3
	tail := n - len(gap) - head
	return strings.ToValidUTF8(text[:head], "") + gap + strings.ToValidUTF8(text[len(text)-tail:], "")
}

// Tally is the counts that a message keeps.
type Tally struct {
	Failures      int `json:"failures"`
	Delays        int `json:"delays"`
	Stalls        int `json:"stalls"`
	Interruptions int `json:"interruptions"`
	// Unrouted is how often in a row the message was put back because it had no handler. A run
	// resets it.
	Unrouted int `json:"unrouted,omitempty"`
	// Prior is how many attempts were made before the last replay.
	Prior int `json:"prior,omitempty"`
}

// Attempt is the number of the next run, starting at 1. It never goes back.
func (t Tally) Attempt() int {
	return 1 + t.Failures + t.Delays + t.Stalls + t.Interruptions + t.Prior
}

// Replayed returns the tally that a dead letter's message starts with when it is sent again:
// all earlier runs are in Prior.
func (t Tally) Replayed() Tally {
	return Tally{Prior: t.Attempt() - 1}
}

// Verdict says what becomes of a message. The zero value is invalid, so that a forgotten
// verdict is noticed.
type Verdict uint8

// The verdicts.
const (
	Ack     Verdict = iota + 1 // the message is done
	Requeue                    // deliver it again after Delay, with Carry
	Dead                       // keep it as a dead letter with Carry and Death
	Reject                     // leave it to the broker's own rejection
)

// String is the verdict's name in logs.
func (v Verdict) String() string {
	switch v {
	case Ack:
		return "ack"
	case Requeue:
		return "requeue"
	case Dead:
		return "dead"
	case Reject:
		return "reject"
	}
	return "no verdict"
}

// Settlement is the verdict on one delivery, with what the broker needs to carry it out.
type Settlement struct {
	Delivery *Delivery
	Verdict  Verdict
	// Delay is the least time until a Requeue is delivered again; 0 means at once. Drivers round
	// it up, never down, and serve it in several parts if it exceeds the broker's limit.
	Delay time.Duration
	// Deferred says that the handler has asked for the Delay, without a failure. See Caps.DeferredFirst.
	Deferred bool
	// Subqueue, unless it is "", is where a Requeue without a delay puts the message. One that came
	// from there returns to the front. The caller must not have changed the delivery.
	Subqueue string
	// Carry replaces the message's carry for Requeue. For Dead and for a Reject that keeps
	// counts, it is what the dead letter shows. To put a message back without counting an
	// attempt, pass the carry it came with.
	Carry Carry
	// Death is required for Dead.
	Death *Death
	// Reason is the text for a Reject, if the broker keeps one.
	Reason string
}

// Death says why and how a message became a dead letter.
type Death struct {
	Reason  string
	Outcome string // the last run's outcome; "" if the message never ran
	Cause   string
	Time    time.Time
	Digest  string // SHA-256 of the module that ran last, in hex; "" if none did
	Worker  string
}

// Counts is how many messages a queue holds. If a broker cannot tell delayed messages from
// messages in flight, InFlight has both.
type Counts struct {
	Depth    int // all unfinished messages, including those in flight and delayed
	InFlight int
	Delayed  int
	Dead     int
	// Oldest is when the oldest unfinished message was enqueued. It is zero if the queue is empty
	// or the broker does not report it.
	Oldest time.Time
}
