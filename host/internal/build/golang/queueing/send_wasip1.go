//go:build wasip1

package queueing

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

const (
	optionsHeader  = "Job-Options"
	attemptsHeader = "Guesthand-Max-Attempts"
	priorityHeader = "Guesthand-Priority"
)

// Job is a job that a program enqueues.
type Job struct {
	Queue, Name string
	Payload     []byte
	At          time.Time // when the job is due; the zero time means now
	Attempts    int
	LowPriority bool
	Options     any // the receiving run decodes this value with Run.Options

	Token string // a value that no other job has, which identifies the holder of a lock
	Locks []Lock
}

// leavesWithRun reports whether the host sends jobs only after the current run: with its commit, or because the host is too old
// to send them at once.
func leavesWithRun() bool {
	transaction, _ := guesthand.Attribute("transaction")
	return Current != nil && transaction != "0"
}

// Send sends jobs as messages, and returns when the broker has them, unless they leave with the run. It leaves out each job whose
// lock another job holds. duplicates has an element for each job, which is nil if the job was sent.
func Send(jobs ...Job) (duplicates []*Duplicate, err error) {
	duplicates = make([]*Duplicate, len(jobs))
	var claims []*claim
	var unique []Job
	for i, j := range jobs {
		c, claimErr := j.claim()
		if errors.As(claimErr, &duplicates[i]) {
			continue
		}
		if err = claimErr; err != nil {
			break
		}
		unique = append(unique, j)
		if c != nil {
			claims = append(claims, c)
		}
	}
	withRun := leavesWithRun()
	if err == nil {
		err = sendAll(unique, !withRun)
	}
	for _, c := range claims {
		switch {
		case err != nil:
			c.abandon()
		case withRun:
			err = c.followRun()
		default:
			c.confirm()
		}
	}
	return duplicates, err
}

// flushing is held from the first message of a batch to its flush. A flush sends the messages of all goroutines, and only one
// of them would get its error.
var flushing sync.Mutex

// sendAll does not use the SDK's SendNow, because the program may have an older SDK.
func sendAll(jobs []Job, atOnce bool) (err error) {
	flushing.Lock()
	defer flushing.Unlock()
	inBatch := atOnce && Current != nil // the host always sends the messages of background work at once
	for _, j := range jobs {
		if err = j.send(inBatch); err != nil {
			break
		}
	}
	if !inBatch {
		return err
	}
	if _, failed := guesthand.Call("message_flush", "", nil, 0); !errors.Is(failed, guesthand.ErrAbsent) {
		err = errors.Join(err, failed)
	}
	return err
}

func (j Job) send(inBatch bool) error {
	options, err := json.Marshal(j.Options)
	if err != nil {
		return err
	}
	out := guesthand.Outgoing{
		Queue: QueueName(j.Queue), Job: j.Name, Payload: j.Payload, Delay: time.Until(j.At),
		Header: map[string]string{optionsHeader: string(options), attemptsHeader: strconv.Itoa(j.Attempts)},
	}
	if j.LowPriority {
		out.Header[priorityHeader] = "low"
	}
	if inBatch {
		out.Header["Guesthand-Send"] = "now"
	}
	err = guesthand.Send(out)
	if j.LowPriority && isInvalid(err) {
		delete(out.Header, priorityHeader)
		if err = guesthand.Send(out); err == nil {
			WarnOnce("priorities have no effect on the broker of queue " + out.Queue)
		}
	}
	if isInvalid(err) {
		return Refuse(fmt.Sprintf("job %s: %v; check that its delay is at most 365 days, and that its metadata fits a header", j.Name, err))
	}
	return err
}

func isInvalid(err error) bool { return errors.Is(err, guesthand.ErrMalformed) }
