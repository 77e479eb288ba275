//go:build wasip1

package queueing

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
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

	Token  string // a value that no other job has, which identifies the holder of a lock
	Locks  []Lock
	AtOnce bool // whether Send waits for the broker; otherwise the run's end sends the message
}

// Send sends the job as a message. If another job holds one of this job's locks, the error is a *Duplicate.
func (j Job) Send() error {
	taken, err := j.lock()
	if err == nil {
		err = j.send()
	}
	if err != nil {
		j.release(taken)
	} else if len(taken) > 0 && j.leavesWithRun() {
		Current.locked = append(Current.locked, j)
	}
	return err
}

func (j Job) release(locks []Lock) {
	for _, lock := range locks {
		Release(lock.Name, j.Token, 0)
	}
}

func (j Job) send() error {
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
	send := guesthand.Send
	if j.AtOnce {
		send = sendAtOnce
	}
	err = send(out)
	if j.LowPriority && isInvalid(err) {
		delete(out.Header, priorityHeader)
		if err = send(out); err == nil {
			WarnOnce("priorities have no effect on the broker of queue " + out.Queue)
		}
	}
	if isInvalid(err) {
		return Refuse(fmt.Sprintf("job %s: %v; check that its delay is at most 365 days, and that its metadata fits a header", j.Name, err))
	}
	return err
}

func isInvalid(err error) bool { return errors.Is(err, guesthand.ErrMalformed) }

// backgroundSends passes work to a goroutine that belongs to no message. The host sends the messages of that goroutine at
// once, and not at the end of a run.
var backgroundSends = make(chan func())

func sendInBackground() {
	for send := range backgroundSends {
		send()
	}
}

func sendAtOnce(out guesthand.Outgoing) error {
	if Current != nil && Current.Traceparent() != "" {
		out.Header["traceparent"] = Current.Traceparent()
	}
	sent := make(chan error)
	backgroundSends <- func() { sent <- guesthand.Send(out) }
	return <-sent
}
