package natsdriver

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

// Keys of QueueOptions.Names.
const (
	nameStream     = "stream"      // an existing or new stream; default guesthand_NAME
	nameSubject    = "subject"     // its subject filter; default guesthand.NAME.>
	nameConsumer   = "consumer"    // the durable consumer; default guesthand
	nameDeadStream = "dead_stream" // the stream of dead letters; default guesthand-dead_NAME
)

const (
	streamPrefix     = "guesthand_"
	deadStreamPrefix = "guesthand-dead_"
	tallyPrefix      = "guesthand-tally_"
	consumerName     = "guesthand"
	subjectRoot      = "guesthand."
	deadRoot         = "guesthand.dead."
	// maxSubject is the length of the longest subject. The whole publish command, with its subject, must fit into the server's
	// limit of 4096 bytes for a line of the protocol.
	maxSubject = 2048
)

// names are a queue's names on the broker.
type names struct {
	queue      string
	stream     string
	subject    string // the consumer's filter; empty until the stream is known
	consumer   string
	deadStream string
	deadPrefix string // guesthand.dead.NAME.
	bucket     string
}

func namesOf(o drivers.QueueOptions) (names, error) {
	if err := drivers.CheckQueueName(o.Name); err != nil {
		return names{}, err
	}
	if o.Name == "dead" {
		return names{}, fmt.Errorf("a queue cannot be called dead on NATS, " +
			"because dead letters use the subjects guesthand.dead.>: rename the queue")
	}
	n := names{
		queue: o.Name, stream: streamPrefix + o.Name, consumer: consumerName,
		deadStream: deadStreamPrefix + o.Name, deadPrefix: deadRoot + o.Name + ".",
	}
	fields := map[string]*string{
		nameStream: &n.stream, nameSubject: &n.subject, nameConsumer: &n.consumer, nameDeadStream: &n.deadStream,
	}
	for key, value := range o.Names {
		field, known := fields[key]
		if !known {
			return n, fmt.Errorf("unknown name %q: NATS queues have stream, subject, consumer and dead_stream", key)
		}
		if value == "" {
			return n, fmt.Errorf("the name %s is empty", key)
		}
		*field = value
	}
	for key, value := range map[string]string{nameStream: n.stream, nameConsumer: n.consumer,
		nameDeadStream: n.deadStream} {
		if strings.ContainsAny(value, " \t\r\n.*>/\\") || len(value) > 200 {
			return n, fmt.Errorf("%s %q: NATS names have no spaces, dots, wildcards or slashes, "+
				"and here at most 200 bytes", key, value)
		}
	}
	if n.subject == "" && o.Names[nameStream] == "" {
		n.subject = subjectRoot + o.Name + ".>"
	}
	if n.subject != "" && !validFilter(n.subject) {
		return n, fmt.Errorf("subject %q is not a valid NATS subject", n.subject)
	}
	if n.deadStream == n.stream {
		return n, fmt.Errorf("stream and dead_stream are both %q", n.stream)
	}
	n.bucket = bucketOf(o.Name, n.stream)
	return n, nil
}

var bucketName = regexp.MustCompile(`^[a-zA-Z0-9_-]+$`)

// bucketOf returns the name of the bucket with a stream's tallies. All consumers of the stream share the bucket, and
// use different keys.
func bucketOf(queue, stream string) string {
	switch {
	case stream == streamPrefix+queue:
		return tallyPrefix + queue
	case bucketName.MatchString(stream):
		return tallyPrefix + "stream_" + stream
	}
	sum := sha256.Sum256([]byte(stream))
	return tallyPrefix + "stream-" + hex.EncodeToString(sum[:12])
}

// keyToken returns a consumer's name in a form that is valid as one token of a key.
func keyToken(s string) string {
	if bucketName.MatchString(s) {
		return s
	}
	return "=" + hex.EncodeToString([]byte(s))
}

func validFilter(s string) bool {
	if strings.ContainsAny(s, " \t\r\n") || len(s) > maxSubject {
		return false
	}
	tokens := strings.Split(s, ".")
	for i, t := range tokens {
		if t == "" || t == ">" && i < len(tokens)-1 {
			return false
		}
	}
	return true
}

// covers reports whether every subject of filter matches pattern.
func covers(pattern, filter string) bool {
	p := strings.Split(pattern, ".")
	f := strings.Split(filter, ".")
	for i, t := range p {
		switch {
		case t == ">":
			return len(f) > i
		case i >= len(f) || f[i] == ">":
			return false
		case t != "*" && t != f[i]:
			return false
		}
	}
	return len(p) == len(f)
}

// overlap reports whether some subject matches both patterns.
func overlap(a, b string) bool {
	p := strings.Split(a, ".")
	q := strings.Split(b, ".")
	for i := range min(len(p), len(q)) {
		switch {
		case p[i] == ">" || q[i] == ">":
			return true
		case p[i] != q[i] && p[i] != "*" && q[i] != "*":
			return false
		}
	}
	return len(p) == len(q)
}

func coveredBy(patterns []string, filter string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return covers(p, filter) })
}

// target says where the messages of a queue are sent.
type target struct {
	prefix string // begins each subject; it ends with a dot unless exact is true
	exact  bool   // all jobs share one subject, which is prefix
	none   bool   // the filter has wildcards inside, so nothing can be sent
}

func targetOf(filter string) target {
	for _, wild := range []string{".>", ".*"} {
		if p, ok := strings.CutSuffix(filter, wild); ok && !wildcard(p) {
			return target{prefix: filter[:len(p)+1]}
		}
	}
	switch {
	case filter == ">" || filter == "*":
		return target{}
	case wildcard(filter):
		literal, _, _ := strings.Cut(filter, "*")
		return target{prefix: literal, none: true}
	}
	return target{prefix: filter, exact: true}
}

func wildcard(s string) bool {
	for t := range strings.SplitSeq(s, ".") {
		if t == "*" || t == ">" {
			return true
		}
	}
	return false
}

// subjectFor returns the subject for messages of a job.
func (n names) subjectFor(job string) (string, error) {
	t := targetOf(n.subject)
	switch {
	case t.none:
		return "", fmt.Errorf("subject %q has wildcards inside, so nothing can be sent to it: %w",
			n.subject, drivers.ErrUnsupported)
	case t.exact:
		return t.prefix, nil
	}
	token := escapeJob(job)
	if strings.HasSuffix(n.subject, "*") {
		token = strings.ReplaceAll(token, ".", "%2E")
	}
	s := t.prefix + token
	if len(s) <= maxSubject {
		return s, nil
	}
	return "", fmt.Errorf("the job's name of %d bytes makes the subject too long", len(job))
}

// jobOf returns the job that a subject names, for messages without a job header; "" for none.
func (n names) jobOf(subject string) string {
	t := targetOf(n.subject)
	rest, ok := strings.CutPrefix(subject, t.prefix)
	if !ok || t.exact || n.subqueues() {
		return ""
	}
	return unescapeJob(rest)
}

// escapeJob encodes a job's name as the tail of a subject. It percent-encodes bytes that mean something to NATS,
// and dots that would leave a token empty.
func escapeJob(job string) string {
	var b strings.Builder
	for i := range len(job) {
		c := job[i]
		switch {
		case c >= '0' && c <= '9', c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c == '_', c == '-':
			b.WriteByte(c)
		case c == '.' && i > 0 && i < len(job)-1 && job[i-1] != '.':
			b.WriteByte(c)
		default:
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}

// unescapeJob reverses escapeJob. Text that is not a valid escape stays as it is.
func unescapeJob(s string) string {
	if !strings.Contains(s, "%") {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '%' && i+2 < len(s) {
			if c, err := hex.DecodeString(s[i+1 : i+3]); err == nil {
				b.WriteByte(c[0])
				i += 2
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}
