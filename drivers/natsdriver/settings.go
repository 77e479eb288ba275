package natsdriver

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

// Others may have made a queue's streams and its consumer. This file judges their settings. It refuses those with which
// the queue would lose messages or never get one, and reports those that change how it works.

const (
	// fewPending and fewWaiting are the limits of a consumer below which ordinary use reaches them.
	fewPending = 10_000
	fewWaiting = 16
)

// findSubject takes the queue's subject from the stream if it has none, and checks that the stream can have it.
func (q *queue) findSubject(c jetstream.StreamConfig) error {
	if q.n.subject == "" {
		if len(c.Subjects) != 1 {
			return fmt.Errorf("stream %s has the subjects %q: set subject to the one that this queue reads",
				q.n.stream, c.Subjects)
		}
		q.n.subject = c.Subjects[0]
	}
	if !coveredBy(c.Subjects, q.n.subject) && c.Mirror == nil && len(c.Sources) == 0 {
		return fmt.Errorf("stream %s has the subjects %q, and none of them covers %s: "+
			"set subject to one of the stream's own", q.n.stream, c.Subjects, q.n.subject)
	}
	return nil
}

// streamLimits adapts the queue to the settings of its stream.
func (q *queue) streamLimits(info *jetstream.StreamInfo) {
	c := info.Config
	q.limits = c.Retention == jetstream.LimitsPolicy
	q.window = c.Duplicates
	q.info.Retention = c.MaxAge
	if c.MaxMsgSize > 0 {
		q.info.MaxPayload = min(q.info.MaxPayload, payloadRoom(int(c.MaxMsgSize)))
	}
	q.intake.interest = c.Retention == jetstream.InterestPolicy
	q.intake.never = nil
	why := unwritable(c)
	if why == "" && !coveredBy(c.Subjects, q.n.subject) {
		why = "gets the subject " + q.n.subject + " only from other streams"
	}
	if why != "" {
		q.intake.never = fmt.Errorf("stream %s %s: %w", c.Name, why, drivers.ErrUnsupported)
		q.addFinding(true, "stream %s %s, so guesthand cannot send to it or replay its dead letters", c.Name, why)
	}
	q.streamFindings(info)
}

// unwritable says why guesthand cannot store messages in a stream, or returns "".
func unwritable(c jetstream.StreamConfig) string {
	switch {
	case c.Sealed:
		return "is sealed"
	case c.NoAck:
		return "does not confirm messages (no_ack)"
	case c.AllowMsgCounter:
		return "takes only counters (allow_msg_counter)"
	}
	return ""
}

func (q *queue) streamFindings(info *jetstream.StreamInfo) {
	c := info.Config
	if c.MaxAge > 0 {
		q.addFinding(true, "stream %s drops messages older than %s, finished or not", c.Name, c.MaxAge)
	}
	switch {
	case c.Discard == jetstream.DiscardOld && (c.MaxMsgs > 0 || c.MaxBytes > 0 || c.MaxMsgsPerSubject > 0):
		q.addFinding(true, "stream %s drops its oldest messages, finished or not, when it reaches its limits: "+
			"set its discard policy to new", c.Name)
	case c.MaxMsgsPerSubject > 0 && !c.DiscardNewPerSubject:
		q.addFinding(true, "stream %s drops the oldest message of a subject that has %d, finished or not: "+
			"set discard_new_per_subject", c.Name, c.MaxMsgsPerSubject)
	}
	if q.limits {
		q.addFinding(false, "stream %s keeps finished messages until its limits are reached (retention limits)", c.Name)
	}
	if q.intake.interest {
		q.addFinding(false, "stream %s drops what other producers send while consumer %s does not exist "+
			"(retention interest)", c.Name, q.n.consumer)
	}
	if c.Duplicates > 0 && c.Duplicates < defaultWindow {
		q.addFinding(false, "stream %s remembers keys for only %s (duplicate_window)", c.Name, c.Duplicates)
	}
	if c.Replicas <= 1 && replicable(info) && !ours(c.Metadata) {
		q.addFinding(true, "stream %s has one replica, so it stops when its node does: set num_replicas to %d",
			c.Name, usualReplicas)
	}
	q.storeFindings(c, "messages")
}

// storeFindings reports settings with which a stream loses what it has confirmed. It does so only while the queue opens.
func (q *queue) storeFindings(c jetstream.StreamConfig, content string) {
	switch {
	case q.inc.Load() != nil:
	case c.Storage == jetstream.MemoryStorage:
		q.addFinding(true, "stream %s is kept in memory: its %s are lost when the server stops", c.Name, content)
	case c.PersistMode == jetstream.AsyncPersistMode:
		q.addFinding(true, "stream %s confirms %s before it has written them (persist_mode async): "+
			"the last ones are lost if the server is killed", c.Name, content)
	}
}

// checkStore refuses a stream for dead letters, counts or values that would not keep them where they were written.
func checkStore(c jetstream.StreamConfig) error {
	why := unwritable(c)
	moved := func(s string) bool { return strings.HasPrefix(s, "$KV.") && !covers(s, storedAs(c, s)) }
	switch {
	case c.Retention == jetstream.InterestPolicy:
		why = "drops what no consumer waits for (retention interest)"
	case slices.ContainsFunc(c.Subjects, moved):
		why = "stores keys under other subjects (subject_transform)"
	}
	if why == "" {
		return nil
	}
	return fmt.Errorf("stream %s %s, so guesthand cannot keep anything there: create it without that setting", c.Name, why)
}

// checkDeadStore is checkStore for dead letters. Retention interest is enough if another program reads them.
func (q *queue) checkDeadStore(info *jetstream.StreamInfo) error {
	c := info.Config
	if c.Retention == jetstream.InterestPolicy && info.State.Consumers > 0 {
		c.Retention = jetstream.LimitsPolicy
		if q.inc.Load() == nil {
			q.addFinding(true, "stream %s keeps a dead letter only while a consumer waits for it (retention interest)", c.Name)
		}
	}
	q.storeFindings(c, "dead letters")
	return checkStore(c)
}

// storedAs returns a pattern for the subjects under which a stream stores what is sent to a subject. If a transform
// changes only some of them, it returns the subject.
func storedAs(c jetstream.StreamConfig, subject string) string {
	t := c.SubjectTransform
	if t == nil || t.Source != "" && !covers(t.Source, subject) {
		return subject
	}
	return transformed(t, subject)
}

// transformed returns a pattern for the results of a transform.
func transformed(t *jetstream.SubjectTransformConfig, subject string) string {
	tokens := strings.Split(t.Destination, ".")
	for i, token := range tokens {
		name := strings.ToLower(token)
		switch {
		case strings.HasPrefix(name, "{{") && (strings.Contains(name, "split") || strings.Contains(name, "slice")):
			return strings.Join(append(tokens[:i], ">"), ".") // any number of tokens
		case strings.HasPrefix(name, "{{"), len(name) > 1 && name[0] == '$' && strings.Trim(name[1:], "0123456789") == "":
			tokens[i] = "*"
		case token == ">" && (t.Source == "" || covers(t.Source, subject)): // it stands for the end of the subject
			tokens[i] = strings.Join(strings.Split(subject, ".")[strings.Count(t.Source, "."):], ".")
		}
	}
	return strings.Join(tokens, ".")
}

// checkConsumer refuses a consumer through which the queue cannot work. The error continues "consumer NAME".
func checkConsumer(c jetstream.ConsumerConfig) error {
	switch {
	case c.AckPolicy != jetstream.AckExplicitPolicy:
		return fmt.Errorf("acknowledges %s: explicit acknowledgement is needed", c.AckPolicy)
	case c.DeliverSubject != "":
		return errors.New("is a push consumer: a pull consumer is needed")
	case c.HeadersOnly:
		return errors.New("hands out messages without their payloads: turn headers_only off")
	case c.PriorityPolicy != jetstream.PriorityPolicyNone:
		return fmt.Errorf("serves only its priority groups %q: create it without priority_groups", c.PriorityGroups)
	}
	return nil
}

// filtersOf returns the subjects that a consumer reads.
func filtersOf(c jetstream.ConsumerConfig) []string {
	switch {
	case len(c.FilterSubjects) > 0:
		return c.FilterSubjects
	case c.FilterSubject != "":
		return []string{c.FilterSubject}
	}
	return []string{">"}
}

// filterFindings reports messages of the queue that its consumer never sees.
func (q *queue) filterFindings(c jetstream.ConsumerConfig, s jetstream.StreamConfig) {
	filters, t := filtersOf(c), s.SubjectTransform
	if t != nil && (t.Source == "" || overlap(t.Source, q.n.subject)) {
		if to := transformed(t, q.n.subject); !coveredBy(filters, to) {
			q.addFinding(true, "stream %s stores messages of the queue as %s (subject_transform), and consumer %s reads "+
				"only %q, so they may never run: add %[2]s to its filters", s.Name, to, q.n.consumer, filters)
		}
		if t.Source == "" || covers(t.Source, q.n.subject) {
			return
		}
	}
	if !coveredBy(filters, q.n.subject) {
		q.addFinding(true, "%s", q.filterText(c))
	}
}

// filterText describes a consumer whose filters leave out messages of the queue.
func (q *queue) filterText(c jetstream.ConsumerConfig) string {
	return fmt.Sprintf("consumer %s reads only %q, so other messages to %s never run: "+
		"set its filter to %[3]s, or set subject to its filter", q.n.consumer, filtersOf(c), q.n.subject)
}

// pauseText describes the pause of a consumer. It is "" if there is none.
func (q *queue) pauseText(info *jetstream.ConsumerInfo) string {
	if !info.Paused || info.Config.PauseUntil == nil {
		return ""
	}
	return fmt.Sprintf("consumer %s is paused until %s, so nothing runs: nats consumer resume %s %s", q.n.consumer,
		info.Config.PauseUntil.UTC().Format(time.RFC3339), drivers.ShellWord(q.n.stream), drivers.ShellWord(q.n.consumer))
}

// consumerFindings reports consumer settings that stop the queue or interfere with policies.
func (q *queue) consumerFindings(info *jetstream.ConsumerInfo) {
	c := info.Config
	warn := func(applies bool, format string, args ...any) {
		if applies {
			q.addFinding(true, "consumer %s %s", q.n.consumer, fmt.Sprintf(format, args...))
		}
	}
	if text := q.pauseText(info); text != "" {
		q.addFinding(true, "%s", text)
	}
	warn(len(c.BackOff) > 0, "has a backoff of %v, which is its lease and prolongs every delay", c.BackOff)
	warn(c.MaxAckPending > 0 && c.MaxAckPending < fewPending,
		"stops with %d messages delayed or in flight: set max_ack_pending to %d", c.MaxAckPending, maxAckPending)
	warn(c.MaxWaiting > 0 && c.MaxWaiting < fewWaiting,
		"takes only %d open requests, and each host needs a few: raise max_waiting", c.MaxWaiting)
	warn(c.InactiveThreshold > 0, "is deleted if no host reads it for %s (inactive_threshold)", c.InactiveThreshold)
	warn(c.MemoryStorage, "is kept in memory, so the server forgets it when it stops (mem_storage)")
	warn(c.Replicas == 1 && replicable(&jetstream.StreamInfo{Cluster: info.Cluster}),
		"has one replica, so it stops when its node does: set its num_replicas to 0")
	warn(c.ReplayPolicy == jetstream.ReplayOriginalPolicy,
		"hands out a backlog only as fast as it was sent: create it with replay_policy instant")
	if c.DeliverPolicy != jetstream.DeliverAllPolicy {
		q.addFinding(false, "consumer %s may have left out messages that are older than itself (deliver_policy %s)",
			q.n.consumer, c.DeliverPolicy)
	}
	if c.MaxDeliver > 0 {
		q.info.DeliveryLimit = drivers.DeliveryLimit{Deliveries: c.MaxDeliver,
			Setting: "max_deliver of consumer " + q.n.consumer}
	}
	q.leaseFindings(c)
}

func (q *queue) leaseFindings(c jetstream.ConsumerConfig) {
	switch {
	case c.AckWait == q.o.Lease:
	case announced(c) == q.o.Lease:
		q.addFinding(false, "consumer %s has a lease (ack_wait) of %s until all hosts renew by the %s configured",
			q.n.consumer, c.AckWait, q.o.Lease)
	case ours(c.Metadata) && q.o.Create && len(c.BackOff) == 0:
		q.addFinding(false, "consumer %s has a lease (ack_wait) of %s; "+
			"the next host that starts sets the %s configured", q.n.consumer, c.AckWait, q.o.Lease)
	default:
		q.addFinding(true, "consumer %s has a lease (ack_wait) of %s, not the %s configured", q.n.consumer, c.AckWait,
			q.o.Lease)
	}
}
