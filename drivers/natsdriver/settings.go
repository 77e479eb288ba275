package natsdriver

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// An operator or another program may have created a queue's streams and its consumer. This file refuses the settings
// with which the queue would lose messages or never get a message. audit.go reports the settings that only change how
// the queue works.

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

// checkStore refuses a stream for dead letters, tallies or values if the stream would drop them, or store them under
// other subjects.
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

// storedAs returns a pattern for the subjects under which a stream stores the messages that are sent to subject. If the
// stream's transform applies to only a part of subject, storedAs returns subject unchanged.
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
			return strings.Join(append(tokens[:i], ">"), ".") // these functions can produce any number of tokens
		case strings.HasPrefix(name, "{{"), len(name) > 1 && name[0] == '$' && strings.Trim(name[1:], "0123456789") == "":
			tokens[i] = "*"
		case token == ">" && (t.Source == "" || covers(t.Source, subject)):
			// The wildcard stands for the remaining tokens of the original subject.
			tokens[i] = strings.Join(strings.Split(subject, ".")[strings.Count(t.Source, "."):], ".")
		}
	}
	return strings.Join(tokens, ".")
}

// checkConsumer refuses a consumer through which the queue cannot work. The caller puts "consumer NAME" in front of the
// error's text.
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
