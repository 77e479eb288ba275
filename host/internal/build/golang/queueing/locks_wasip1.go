//go:build wasip1

package queueing

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// A job that is dropped as the duplicate of a job which never runs is lost. So a lock only counts when its job has been sent.
// Until then the job has a second stored value, its reservation. And the end of a lock follows the host's verdict on the job,
// because the host may overrule or cut off the run. Wherever a crash leaves doubt, the duplicate runs.

// Lock makes a job unique. A lock is a value in the handler's key-value store.
type Lock struct {
	Name string
	TTL  time.Duration // how long the lock lasts, counted from the time when the job is due
}

// MaxLock is the lifetime of a lock for which the library sets none. Every lock needs a lifetime, because a cancelled
// message cannot release its lock.
const MaxLock = 24 * time.Hour

// Duplicate is the error for a lock that another job holds.
type Duplicate struct{ Lock, Token string }

func (d *Duplicate) Error() string { return "the job is a duplicate of " + d.Token }

// holder is the stored value of a lock. It identifies the job that holds the lock.
type holder struct {
	Token string
	// Modules of earlier releases have no reservations. They name the run whose end sends the job.
	Parent  string `json:",omitempty"`
	Attempt int    `json:",omitempty"`
}

// lost reports whether such a module has taken the lock in a run of the current message, and that run has not sent the job.
func (h holder) lost() bool {
	return Current != nil && h.Parent == Current.ID() && !slices.Contains(Current.Past.Returned, h.Attempt)
}

// reservation is the stored value that says that a job with locks is not sent yet.
type reservation struct {
	Parent string    // the id of the message whose run sends the job, or ""
	Until  time.Time // after this time, the job will not be sent any more
}

const (
	// sendTime is how long the host may take to send a job, or to commit a run and send its jobs.
	sendTime = time.Minute
	// maxWait is how long an enqueue waits for a reservation to end, and pollTime is how often it looks.
	maxWait  = 30 * time.Second
	pollTime = 20 * time.Millisecond
)

// reserved has the tokens of the jobs whose reservations this instance has made and not ended.
var reserved = map[string]bool{}

func keyOf(lock string) string           { return fmt.Sprintf("unique/%x", sha256.Sum256([]byte(lock))) }
func reservationKey(token string) string { return "unsent/" + token }

func lockError(err error) error {
	return fmt.Errorf("a unique job needs a value in the handler's kv: %w", err)
}

// read decodes a stored value into v, and returns its text. The text is nil if the key has no value.
func read(key string, v any) (text []byte, err error) {
	text, err = guesthand.KVGet(key)
	if errors.Is(err, guesthand.ErrAbsent) {
		return nil, nil
	}
	if err != nil {
		return nil, lockError(err)
	}
	return text, json.Unmarshal(text, v)
}

// Holder returns the token of the job that holds a lock, or "" if the lock is free. If another run is about to send that job,
// Holder waits to see whether it does.
func Holder(lock string) (token string, err error) {
	patience := maxWait
	if Current != nil {
		patience = min(patience, guesthand.Remaining()/2)
	}
	giveUp := time.Now().Add(patience)
	for sent := ""; ; {
		var h holder
		// A sender that gives a job up deletes the lock before the reservation, so the lock is read again after the reservation.
		if _, err := read(keyOf(lock), &h); err != nil || h.Token == "" || h.Token == sent || reserved[h.Token] {
			return h.Token, err
		}
		if h.lost() {
			return "", nil
		}
		var r reservation
		text, err := read(reservationKey(h.Token), &r)
		ofEarlierRun := Current != nil && r.Parent == Current.ID()
		switch now := time.Now(); {
		case err != nil:
			return "", err
		case text == nil:
			sent = h.Token
		case ofEarlierRun || now.After(r.Until) || now.After(giveUp):
			return "", nil
		default:
			time.Sleep(pollTime)
		}
	}
}

// claim is the locks that a job has taken before it is sent.
type claim struct {
	token             string
	locks             []string
	value, reservedAs []byte // the stored values of the locks and of the reservation
}

// claim takes the job's locks. It returns nil if the job needs none.
func (j Job) claim() (*claim, error) {
	if len(j.Locks) == 0 {
		return nil, nil
	}
	if len(servers) > 0 && !slices.ContainsFunc(servers, j.runsOn) {
		WarnOnce("job " + j.Name + " is not unique, because another program runs it; set unique in the table of its handler")
		return nil, nil
	}
	c, err := j.reserve()
	if err != nil {
		return nil, lockError(err)
	}
	for _, lock := range j.Locks {
		if err := c.take(lock.Name, j.lifetime(lock)); err != nil {
			c.abandon()
			return nil, err
		}
	}
	return c, nil
}

func (j Job) runsOn(s Server) bool { return s.Handles(j.Name) && slices.Contains(s.Queues(), j.Queue) }

func (j Job) lifetime(lock Lock) time.Duration { return max(0, time.Until(j.At)) + lock.TTL }

func (j Job) reserve() (c *claim, err error) {
	r := reservation{Until: time.Now().Add(sendTime)}
	if Current != nil {
		r.Parent = Current.ID()
		if leavesWithRun() {
			r.Until = Current.Deadline().Add(sendTime)
		}
	}
	c = &claim{token: j.Token}
	if c.value, err = json.Marshal(holder{Token: j.Token}); err != nil {
		return nil, err
	}
	if c.reservedAs, err = json.Marshal(r); err != nil {
		return nil, err
	}
	var longest time.Duration
	for _, lock := range j.Locks {
		longest = max(longest, j.lifetime(lock))
	}
	if err := guesthand.KVPut(reservationKey(j.Token), c.reservedAs, longest+sendTime); err != nil {
		return nil, err
	}
	reserved[j.Token] = true
	return c, nil
}

func (c *claim) take(lock string, ttl time.Duration) error {
	created, err := guesthand.KVCreate(keyOf(lock), c.value, ttl)
	if err != nil {
		return lockError(err)
	}
	if !created {
		other, err := Holder(lock)
		if err != nil {
			return err
		}
		if other != "" && other != c.token {
			return &Duplicate{lock, other}
		}
		if err := guesthand.KVPut(keyOf(lock), c.value, ttl); err != nil {
			return lockError(err)
		}
	}
	c.locks = append(c.locks, lock)
	return nil
}

// confirm ends the reservation of a job that has been sent.
func (c *claim) confirm() {
	delete(reserved, c.token)
	warnOfLock(guesthand.KVDelete(reservationKey(c.token)))
}

// abandon frees the locks of a job that was not sent.
func (c *claim) abandon() {
	for _, lock := range c.locks {
		Release(lock, c.token)
	}
	c.confirm()
}

// followRun lets the host confirm the claim if the current run succeeds, and abandon it otherwise.
func (c *claim) followRun() error {
	var err error
	for _, lock := range c.locks {
		err = errors.Join(err, expireAfter(Retry+","+Dead, keyOf(lock), c.value, 0))
	}
	err = errors.Join(err, expireAfter(Success+","+Retry+","+Dead, reservationKey(c.token), c.reservedAs, 0))
	if errors.Is(err, guesthand.ErrAbsent) { // the job comes from background work, so it has left already
		c.confirm()
		return nil
	}
	Current.reserved = append(Current.reserved, c.token)
	return err
}

// The host's verdicts on a message.
const (
	Success = "success"
	Retry   = "retry"
	Dead    = "dead"
)

// expireAfter asks the host to give a value a new lifetime after one of the verdicts, if the key still has that value.
func expireAfter(verdicts, key string, value []byte, ttl time.Duration) error {
	_, err := guesthand.Call("kv_expire_after", verdicts+" "+key, value, ttl)
	if isInvalid(err) {
		return fmt.Errorf("this host is too old for the unique jobs of this module; upgrade it: %w", err)
	}
	return err
}

// Held is a lock of the running job. Its methods do nothing if it is nil.
type Held struct {
	key   string
	value []byte
}

// Hold returns a lock of the running job, or nil if the lock has expired or belongs to another job.
func Hold(lock, token string) (*Held, error) {
	var h holder
	value, err := read(keyOf(lock), &h)
	if err != nil || value == nil || h.Token != token {
		return nil, err
	}
	held := &Held{keyOf(lock), value}
	Current.held = append(Current.held, held)
	return held, nil
}

// After says how long the lock lasts after a verdict. Without such a call, the lock stays as it is.
func (h *Held) After(verdict string, ttl time.Duration) error {
	if h == nil {
		return nil
	}
	return expireAfter(verdict, h.key, h.value, ttl)
}

// shortenLocks precedes the commit of a run. If the host died after the commit, no further run would end the job's locks.
func (r *Run) shortenLocks() {
	for _, h := range r.held {
		value, err := guesthand.KVGet(h.key)
		if err == nil && slices.Equal(value, h.value) {
			err = guesthand.KVPut(h.key, value, sendTime)
		}
		warnOfLock(err)
	}
}

// Release frees a lock at once, if the job with this token holds it.
func Release(lock, token string) {
	var h holder
	_, err := read(keyOf(lock), &h)
	if err == nil && h.Token == token {
		err = guesthand.KVDelete(keyOf(lock))
	}
	warnOfLock(err)
}

// warnOfLock only logs an error, because that must not make the job run again.
func warnOfLock(err error) {
	if err != nil && !errors.Is(err, guesthand.ErrAbsent) {
		guesthand.Logf(guesthand.LevelWarn, "could not update the lock of a unique job: %v", err)
	}
}
