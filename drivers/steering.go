package drivers

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
)

const (
	// MaxName is the largest size of a message's id, key and job, and of a header's name, in bytes.
	MaxName = 255
	// maxHeaders is the largest size of all headers of a sent message, names and values together,
	// in bytes.
	maxHeaders = 64 << 10
	// MaxCount is the upper bound of every number in a message's tally.
	MaxCount = 1_000_000
)

// lastTime is the latest time that a message can wait for. Producers write the year 9999 for
// "never", which overflows the nanoseconds that brokers and time.Duration count in.
var lastTime = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// Outgoing returns m as every driver sends it. If a field is empty its header is used, and newID
// if neither has an id. The result has id, job, key, priority and NotBefore in its headers too, which
// are a copy. The error wraps ErrInvalid.
func (m Message) Outgoing(newID string) (Message, error) {
	h := m.Headers.Clone()
	m.Headers = h
	asked, err := h.steering()
	if err != nil {
		return m, fmt.Errorf("%w: %w", err, ErrInvalid)
	}
	m.Key = cmp.Or(m.Key, asked.key)
	m.ID = cmp.Or(m.ID, asked.id, asked.eventID, newID)
	m.NotBefore = bounded(m.NotBefore)
	if m.NotBefore.IsZero() {
		m.NotBefore = asked.due
	}
	if m.Job == "" {
		return m, fmt.Errorf("a message needs a job: %w", ErrInvalid)
	}
	for _, name := range []struct{ what, value string }{{"id", m.ID}, {"job", m.Job}, {"key", m.Key}} {
		if len(name.value) > MaxName {
			return m, fmt.Errorf("%s of %d bytes, at most %d: %w", name.what, len(name.value), MaxName, ErrInvalid)
		}
	}
	if asked.namesItself {
		h.Del(abi.HeaderID)
		h.Del(abi.HeaderJob)
	}
	names := []string{m.ID, m.Job}
	h[abi.HeaderID], h[abi.HeaderJob] = names[:1:1], names[1:]
	if m.Key != "" {
		h.Set(abi.HeaderKey, m.Key)
	}
	if !m.NotBefore.IsZero() {
		h.Set(abi.HeaderNotBefore, m.NotBefore.UTC().Format(time.RFC3339Nano))
	}
	if priority := cmp.Or(m.Priority, asked.priority); priority != "" {
		if err := CheckPriority(priority); err != nil {
			return m, err
		}
		h.Set(abi.HeaderPriority, priority)
	}
	return m, h.Validate()
}

// producers are the headers by which a producer steers its message.
var producers = []string{abi.HeaderJob, abi.HeaderID, abi.HeaderKey, abi.HeaderNotBefore, abi.HeaderMaxAttempts,
	abi.HeaderMaxDelays, abi.HeaderReplyTo, abi.HeaderPriority, abi.HeaderTicket}

// hostsOwn are the headers that only the host and its drivers set, besides those that begin with deathPrefix. A
// name that is added here breaks the producers that use it.
var hostsOwn = []string{abi.HeaderOutcome, abi.HeaderParent, abi.HeaderFollowUps, abi.HeaderReplays, abi.HeaderPrior,
	abi.HeaderEnqueued, abi.HeaderCohort, abi.HeaderCohortMember, abi.HeaderCohortEnd,
	"Guesthand-Carried",                                              // NATS
	"Guesthand-Tally",                                                // RabbitMQ
	"Guesthand-Packed", "Guesthand-Encoding", "Guesthand-Unreadable", // SQS
}

const deathPrefix = abi.HeaderPrefix + "Death-"

// CheckProducer refuses the headers that only the host may set. It is for messages from outside,
// since the host itself sends such headers. Other names that begin with Guesthand- are the
// producer's own. The error wraps ErrInvalid.
func (h Header) CheckProducer() error {
	refused := "" // the first in alphabetical order, so that the error is always the same
	for name := range h {
		death := len(name) >= len(deathPrefix) && strings.EqualFold(name[:len(deathPrefix)], deathPrefix)
		own := death || slices.ContainsFunc(hostsOwn, func(known string) bool { return is(name, known) })
		if own && (refused == "" || name < refused) {
			refused = name
		}
	}
	if refused == "" {
		return nil
	}
	return fmt.Errorf("header %s is not one that a producer can set; there are %s: %w",
		quoted(refused), strings.Join(producers, ", "), ErrInvalid)
}

// ScopedKey returns the key as brokers compare it. It includes the job, because messages of
// different jobs with the same key are not duplicates.
func (m Message) ScopedKey() string { return strconv.Itoa(len(m.Job)) + ":" + m.Job + ":" + m.Key }

// Steer reads the headers by which a producer controls how its message is handled. It returns
// the time before which the message must not run, or zero. A value that cannot be understood
// sets Broken.
//
// Drivers call Steer for every message that arrives, after setting Headers and whatever the
// broker knows of ID, Job and ReplyTo.
func (d *Delivery) Steer() (notBefore time.Time) {
	asked, err := d.Headers.steering()
	if err != nil && d.Broken == "" {
		d.Broken = err.Error()
	}
	d.ID = Shorten(cmp.Or(d.ID, asked.id, asked.eventID))
	d.Job = Shorten(cmp.Or(d.Job, asked.job, asked.eventType))
	d.Key = asked.key
	d.ReplyTo = cmp.Or(d.ReplyTo, asked.replyTo)
	d.MaxAttempts, d.MaxDelays = asked.attempts, asked.delays
	return asked.due
}

// Shorten cuts an id or job from another producer to MaxName bytes. The cut name ends in a
// digest of the whole name, so that different names stay different.
func Shorten(name string) string {
	if len(name) <= MaxName {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	end := "..." + hex.EncodeToString(sum[:16])
	return strings.ToValidUTF8(name[:MaxName-len(end)], "") + end
}

// steering is the values of the headers that control how a message is handled.
type steering struct {
	id, job, key, replyTo string
	eventID, eventType    string // from CloudEvents, used if id or job is empty
	priority              string // "" unless it names a level
	namesItself           bool   // there is a header for the id or the job, perhaps an empty one
	due                   time.Time
	attempts, delays      int
}

// steering reads the headers that control how a message is handled. An error names the header;
// the other headers are still read.
func (h Header) steering() (s steering, err error) {
	if len(h) == 0 {
		return s, nil
	}
	for name, values := range h {
		if len(name) < len(abi.HeaderCEID) {
			continue
		}
		var wrong error
		switch {
		case is(name, abi.HeaderID):
			s.id, s.namesItself = h.value(name, values, abi.HeaderID), true
		case is(name, abi.HeaderJob):
			s.job, s.namesItself = h.value(name, values, abi.HeaderJob), true
		case is(name, abi.HeaderKey):
			s.key = h.value(name, values, abi.HeaderKey)
		case is(name, abi.HeaderReplyTo):
			s.replyTo = h.value(name, values, abi.HeaderReplyTo)
		case is(name, abi.HeaderPriority):
			if value := h.value(name, values, abi.HeaderPriority); slices.Contains(levelNames, value) {
				s.priority = value
			}
		case is(name, abi.HeaderCEID):
			s.eventID = h.value(name, values, abi.HeaderCEID)
		case is(name, abi.HeaderCEType):
			s.eventType = h.value(name, values, abi.HeaderCEType)
		case is(name, abi.HeaderNotBefore):
			s.due, wrong = ParseTime(h.value(name, values, abi.HeaderNotBefore))
		case is(name, abi.HeaderMaxAttempts):
			s.attempts, wrong = parseCount(h.value(name, values, abi.HeaderMaxAttempts))
		case is(name, abi.HeaderMaxDelays):
			s.delays, wrong = parseCount(h.value(name, values, abi.HeaderMaxDelays))
		}
		if wrong != nil {
			wrong = fmt.Errorf("header %s: %w", name, wrong)
		}
		// Headers have no order, so of several errors always return the smallest.
		if wrong != nil && (err == nil || wrong.Error() < err.Error()) {
			err = wrong
		}
	}
	return s, err
}

// is reports whether two header names are equal. Most differ in length, which is cheap to see.
func is(name, known string) bool {
	return len(name) == len(known) && (name == known || strings.EqualFold(name, known))
}

// value returns the value of the header known, which was found spelt as name. If the message has
// several spellings of it, every one of them gives the same answer.
func (h Header) value(name string, values []string, known string) string {
	if name == known && len(values) > 0 {
		return values[0]
	}
	v, _ := h.Get(known)
	return v
}

// parseCount reads a number of runs. An empty value is 0, as if the header were absent.
func parseCount(s string) (int, error) {
	s = strings.TrimSpace(s)
	if s == "" {
		return 0, nil
	}
	n, err := strconv.ParseFloat(s, 64) // some producers write 3.0
	if err != nil && !math.IsInf(n, 1) || n != math.Trunc(n) || n < 0 {
		return 0, fmt.Errorf("%s is not a number of runs; write 3, for example", quoted(s))
	}
	return int(min(n, MaxCount)), nil
}

// Count returns the number in one of the host's own headers, between 0 and MaxCount. Anything
// else is 0, because a producer may have written nonsense into such a header.
func (h Header) Count(name string) int {
	v, _ := h.Get(name)
	n, err := parseCount(v)
	if err != nil {
		return 0
	}
	return n
}

// Bounded returns t with every count between 0 and MaxCount. What comes from a broker may have
// been written by any producer.
func (t Tally) Bounded() Tally {
	for _, n := range []*int{&t.Failures, &t.Delays, &t.Stalls, &t.Interruptions, &t.Unrouted, &t.Prior} {
		*n = min(max(*n, 0), MaxCount)
	}
	return t
}

// quoted returns a producer's text for an error message: quoted, and cut if it is long.
func quoted(s string) string {
	if len(s) > 64 {
		s = strings.ToValidUTF8(s[:64], "") + "..."
	}
	return strconv.Quote(s)
}
