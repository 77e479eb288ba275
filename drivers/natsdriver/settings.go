package natsdriver

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// Others may have made a queue's streams and its consumer. This file judges their settings. It refuses those with which
// the queue would lose messages or never get one, and reports those that change how it works.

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
