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
	// order is the consumer's own number of the delivery.
	order uint64
	state itemState
}

// first reports whether this is a first delivery without a delay. It may have a tally only because it is below the
// birth mark.
func (it *item) first() bool { return it.t.deliveries == 1 && it.notBefore == 0 }

// tokensOf decodes messages that will not be handed out.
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
	d.Received = a.at
	d.Redelivered = meta.delivered > 1
	if m.Header == nil && brokenHeader(m) {
		d.Broken = "the header block cannot be decoded"
	}
	due := d.Steer()
	if !due.IsZero() {
		it.notBefore = due.UnixNano()
	}
	dc.former.watch(d)
	if d.Headers[abi.HeaderPrior] != nil { // only hosts set it, so it has this spelling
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
	if d.ID == "" {
		d.ID = dc.n.stream + ":" + number(meta.seq)
	}
	t.messageID = d.ID
	t.job = d.Job
	return nil
}

// brokenHeader reports whether the client left out a header block because it could not decode it.
func brokenHeader(m *nats.Msg) bool {
	return m.Size() > len(m.Subject)+len(m.Reply)+len(m.Data)
}

// replyMeta is what the subject for acknowledgements says about a delivery.
type replyMeta struct {
	delivered uint64
	seq       uint64 // in the stream
	order     uint64 // in the consumer
	stamp     int64
}

var errReply = errors.New("not $JS.ACK.<stream>.<consumer>.<deliveries>.<sequence>.<order>.<time>.<pending>")

// parseReply reads both forms of the subject: nine tokens, or eleven and more with domain and account hash.
func parseReply(s string) (m replyMeta, err error) {
	const prefix = "$JS.ACK."
	if !strings.HasPrefix(s, prefix) {
		return m, errReply
	}
	var starts [14]int
	n := 0
	for i := len(prefix) - 1; i < len(s) && n < len(starts); i++ {
		if s[i] == '.' {
			starts[n] = i + 1
			n++
		}
	}
	at := 2 // after stream and consumer
	if n >= 9 {
		at = 4 // after domain, account hash, stream and consumer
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

// restoreOriginal makes the delivery of a copy look like that of the original.
func (dc *decoder) restoreOriginal(d *drivers.Delivery) {
	d.EnqueuedAt = dc.n.enqueued(d.Headers, d.EnqueuedAt)
	for _, name := range []string{abi.HeaderEnqueued, HeaderCarried, headerMsgID, headerExpectStream} {
		delete(d.Headers, name)
	}
}
