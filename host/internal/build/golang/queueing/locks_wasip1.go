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

// Lock makes a job unique. A lock is a value in the handler's key-value store, and the job releases the lock when the job
// ends.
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
	Token   string
	Parent  string `json:",omitempty"` // the id of the message that sends the job at the end of its run
	Attempt int    `json:",omitempty"`
}

// lost reports whether an earlier run of the current message has taken the lock. That run may have ended without sending the
// job.
func (h holder) lost() bool {
	r := Current
	return r != nil && h.Parent == r.ID() && h.Attempt != r.Attempt() && !slices.Contains(r.Past.Returned, h.Attempt)
}

func keyOf(lock string) string { return fmt.Sprintf("unique/%x", sha256.Sum256([]byte(lock))) }

// Holder returns the token of the job that holds a lock, or "" if the lock is free.
func Holder(lock string) (token string, err error) {
	value, err := guesthand.KVGet(keyOf(lock))
	if errors.Is(err, guesthand.ErrAbsent) {
		return "", nil
	}
	if err != nil {
		return "", lockError(err)
	}
	var h holder
	if err := json.Unmarshal(value, &h); err != nil || h.lost() {
		return "", err
	}
	return h.Token, nil
}

func lockError(err error) error {
	return fmt.Errorf("a unique job needs a value in the handler's kv: %w", err)
}

func (j Job) lock() (taken []Lock, err error) {
	if len(j.Locks) > 0 && len(servers) > 0 && !slices.ContainsFunc(servers, j.runsOn) {
		WarnOnce("job " + j.Name + " is not unique, because another program runs it; set unique in the table of its handler")
		return nil, nil
	}
	for i, lock := range j.Locks {
		if err := j.take(lock); err != nil {
			return j.Locks[:i], err
		}
	}
	return j.Locks, nil
}

func (j Job) runsOn(s Server) bool { return s.Handles(j.Name) && slices.Contains(s.Queues(), j.Queue) }

func (j Job) leavesWithRun() bool { return Current != nil && !j.AtOnce }

func (j Job) lifetime(lock Lock) time.Duration { return max(0, time.Until(j.At)) + lock.TTL }

func (j Job) holder() holder {
	if j.leavesWithRun() {
		return holder{j.Token, Current.ID(), Current.Attempt()}
	}
	return holder{Token: j.Token}
}

// settleLocks finishes the locks of the jobs that a run has enqueued. If the host will send those jobs, the locks get their
// full lifetime. Otherwise the locks are released.
func (r *Run) settleLocks(sent bool) {
	for _, job := range r.locked {
		for _, lock := range job.Locks {
			var left time.Duration
			if sent {
				left = job.lifetime(lock)
			}
			job.holder().keep(lock.Name, left)
		}
	}
}

func (j Job) take(lock Lock) error {
	value, err := json.Marshal(j.holder())
	if err != nil {
		return err
	}
	ttl := j.lifetime(lock)
	if j.leavesWithRun() { // an interrupted run sends nothing, so its locks must expire with the run
		ttl = min(ttl, max(time.Until(Current.Deadline()), time.Second))
	}
	created, err := guesthand.KVCreate(keyOf(lock.Name), value, ttl)
	if err != nil {
		return lockError(err)
	}
	if created {
		return nil
	}
	other, err := Holder(lock.Name)
	if err != nil {
		return err
	}
	if other != "" && other != j.Token {
		return &Duplicate{lock.Name, other}
	}
	return guesthand.KVPut(keyOf(lock.Name), value, ttl)
}

// Release lets a lock expire after the given time, if the job with this token holds the lock.
func Release(lock, token string, after time.Duration) { holder{Token: token}.keep(lock, after) }

// keep sets the remaining lifetime of a lock. An error is only logged, because it must not make the job run again.
func (h holder) keep(lock string, left time.Duration) {
	current, err := Holder(lock)
	switch {
	case err != nil || current != h.Token:
	case left > 0:
		var value []byte
		if value, err = json.Marshal(h); err == nil {
			err = guesthand.KVPut(keyOf(lock), value, left)
		}
	default:
		err = guesthand.KVDelete(keyOf(lock))
	}
	if err != nil && !errors.Is(err, guesthand.ErrAbsent) {
		guesthand.Logf(guesthand.LevelWarn, "could not update the lock of a unique job: %v", err)
	}
}
