package drivertest

import (
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// Source is a stream or an exchange whose messages go to a queue and to another reader.
type Source struct {
	Names map[string]string // the QueueOptions.Names with which the queue reads the source
	// Publish sends one message without headers to the source, and returns its subject or routing key. The queue is open.
	Publish func() (subject string)
	// Others returns how many messages the other reader has got.
	Others func() int
}

// sharedSource: whatever brings a message back to its queue brings it to no other reader, and keeps its subject.
func sharedSource(s *suite) {
	if s.h.Share == nil {
		s.Skip("Harness.Share is nil")
	}
	source := s.h.Share(s.T, s.name)
	q := s.workerWith("a", drivers.QueueOptions{Names: source.Names})
	command := s.workerWith("command", drivers.QueueOptions{Names: source.Names, SendOnly: true})
	subject := source.Publish()
	d := s.take(q, 1)[0]
	id, job := d.ID, d.Job
	arrives := func(after string) {
		s.Helper()
		d = s.take(q, 1)[0]
		if d.ID != id || d.Job != job || d.Subject != subject {
			s.Fatalf("after %s, the message has the id %q, job %q and subject %q; want %q, %q and %q", after, d.ID, d.Job, d.Subject, id, job, subject)
		}
		if n := source.Others(); n != 1 {
			s.Fatalf("after %s, the other reader has got %d messages, want 1", after, n)
		}
	}
	for range 2 { // the second round begins with a replayed message
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue})
		arrives("a put-back")
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: 100 * time.Millisecond, Carry: fullCarry()})
		arrives("a retry")
		if s.caps.FindDelayed {
			s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: time.Hour})
			if _, err := command.(drivers.Finder).PromoteWaiting(s.Context(), id); err != nil {
				s.Fatalf("promote: %v", err)
			}
			arrives("a promotion")
		}
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Death: aDeath()})
		letters := s.deadLetters(command)
		entry := letters.entries(id)[0]
		if got, err := letters.GetDead(s.Context(), entry); err != nil || got[0].Subject != subject {
			s.Fatalf("GetDead() = %+v, %v, want the subject %q", got, err, subject)
		}
		if err := letters.ReplayDead(s.Context(), entry); err != nil {
			s.Fatalf("replay: %v", err)
		}
		arrives("a replay")
	}
	s.close(q)
	q = s.workerWith("b", drivers.QueueOptions{Names: source.Names})
	arrives("a restart")
	s.ack(q, d)

	id = "copy"
	s.sendMessages(command, drivers.Message{ID: id, Job: job,
		Headers: drivers.Header{abi.HeaderResentFrom: {d.ID}, abi.HeaderFirstSubject: {subject}}})
	arrives("a resend")
	s.ack(q, d)
	s.hasCounts(q, drivers.Counts{})
}
