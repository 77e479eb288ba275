package natsdriver

import (
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// decoder turns the messages of one consumer into deliveries. It sends no request to the server.
type decoder struct {
	*scope
	inFlight *inFlight // becomes the owner of the tokens
	tally    *tally
	former   *formerKeys
}

// item is a delivery with its token, in one allocation.
type item struct {
	d drivers.Delivery
	t token
	// notBefore is the time before which the producer does not want the message to run, Unix ns, 0 for none.
	notBefore int64
	// order is the consumer sequence: the consumer numbers all its deliveries, including redeliveries.
	order uint64
	state itemState
}

// first reports whether this is the first delivery of a message that was sent without a delay. Such a message can have
// a tally only if its sequence is below the birth mark.
func (it *item) first() bool { return it.t.deliveries == 1 && it.notBefore == 0 }

// tokensOf returns tokens for messages that will not be handed out, so that the messages can be given back.
func (dc *decoder) tokensOf(batch []arrival) (ts []*token, err error) {
	items := make([]item, len(batch))
	for i := range batch {
		if ferr := dc.fill(&items[i], &batch[i]); ferr != nil {
			err = errors.Join(err, ferr)
			continue
		}
		ts = append(ts, &items[i].t)
	}
	return ts, err
}

// fill decodes a message into a delivery and its token.
func (dc *decoder) fill(it *item, a *arrival) error {
	m := a.msg
	t := &it.t
	d := &it.d
	meta, err := parseReply(m.Reply)
	if err != nil {
		return err
	}
	t.owner = dc.inFlight
	t.d = d
	t.reply = m.Reply
	t.received = a.at
	it.order = meta.order
	t.seq = meta.seq
	t.deliveries = meta.delivered
	t.stamp = meta.stamp
	t.stream = dc.inc.Load().stream
	d.Token = t
	d.Headers = drivers.Header(m.Header)
	d.Payload = m.Data
	d.EnqueuedAt = time.Unix(0, meta.stamp)
	d.Order = dc.n.orderAt(meta.seq)
	d.Received = a.at
	d.Redelivered = meta.delivered > 1
	if m.Header == nil && brokenHeader(m) {
		d.Broken = brokenHeaderText
	}
	due := d.Steer()
	if !due.IsZero() {
		it.notBefore = due.UnixNano()
	}
	dc.former.watch(d)
	if d.Headers[abi.HeaderPrior] != nil { // only hosts set this header, so other spellings need no lookup
		t.prior = d.Headers.Count(abi.HeaderPrior)
	}
	d.Carry.Prior = t.prior
	t.rec = dc.tally.carriedRecord(d)
	if t.rec != nil {
		d.Carry = t.rec.carry()
	}
	if d.Job == "" {
		d.Job = drivers.Shorten(dc.n.jobOf(m.Subject))
	}
	d.Subject = ownSubject(m.Subject, d.Job)
	if d.ID == "" {
		d.ID = dc.n.stream + ":" + number(meta.seq)
		d.Numbered = true
	}
	t.messageID = d.ID
	t.job = d.Job
	return nil
}

// orderAt returns the order of the message with a sequence of the stream. It names no series, because hosts make the names of
// stored values from that, and must agree on them with older hosts.
func (n names) orderAt(seq uint64) drivers.Order {
	if n.subqueues() {
		seq |= 1 << 63
	}
	return drivers.Order{Number: seq}
}

const brokenHeaderText = "the header block cannot be decoded"

// brokenHeader reports whether the client left out a header block because it could not decode it.
func brokenHeader(m *nats.Msg) bool {
	return m.Size() > len(m.Subject)+len(m.Reply)+len(m.Data)
}

// replyMeta is the information about a delivery that the server encodes in the subject for its acknowledgement.
type replyMeta struct {
	delivered uint64
	seq       uint64 // the message's sequence in the stream
	order     uint64 // the delivery's sequence in the consumer
	stamp     int64
}

var errReply = errors.New("not $JS.ACK.<stream>.<consumer>.<deliveries>.<sequence>.<order>.<time>.<pending>")

// parseReply decodes the subject for an acknowledgement. The subject has nine tokens, or at least eleven if it includes
// a domain and an account hash.
func parseReply(s string) (m replyMeta, err error) {
	const prefix = "$JS.ACK."
	if !strings.HasPrefix(s, prefix) {
		return m, errReply
	}
	var starts [14]int
	n := 0
	for start := len(prefix); n < len(starts); {
		starts[n] = start
		n++
		dot := strings.IndexByte(s[start:], '.')
		if dot < 0 {
			break
		}
		start += dot + 1
	}
	at := 2 // the numbers follow the names of stream and consumer
	if n >= 9 {
		at = 4 // the numbers follow domain, account hash, stream and consumer
	} else if n != 7 {
		return m, errReply
	}
	var v [4]uint64
	for k := range v {
		i := starts[at+k]
		ok := true
		if v[k], ok = digits(s[i : starts[at+k+1]-1]); !ok {
			return m, errReply
		}
	}
	return replyMeta{delivered: v[0], seq: v[1], order: v[2], stamp: int64(v[3])}, nil
}

func digits(s string) (n uint64, ok bool) {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return 0, false
		}
		n = n*10 + uint64(s[i]-'0')
	}
	return n, len(s) > 0
}

// restoreOriginal makes a delivery from a subqueue look like the original message. It restores the enqueue time and
// the subject, and removes the headers that were added to the copy.
func (dc *decoder) restoreOriginal(d *drivers.Delivery) {
	d.EnqueuedAt = dc.n.enqueued(d.Headers, d.EnqueuedAt)
	d.Subject, _ = d.Headers.Get(abi.HeaderFirstSubject)
	for _, name := range []string{abi.HeaderEnqueued, abi.HeaderFirstSubject, HeaderCarried, headerMsgID, headerExpectStream} {
		delete(d.Headers, name)
	}
}
