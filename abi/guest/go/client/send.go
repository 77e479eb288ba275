package client

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"
	"time"
)

// A request ends after this many messages, or before it has this many bytes of payloads and headers.
const (
	batchMessages = 1000
	batchBytes    = 4 << 20
)

// Priority is the level of a message within its queue.
type Priority string

// The priorities. Without one, a message has that of its job.
const (
	High   Priority = "high"
	Normal Priority = "normal"
	Low    Priority = "low"
)

// Message is a message to send. Only Job is required.
type Message struct {
	Job      string
	Payload  any           // a []byte or string is sent as it is, any other value as JSON
	Delay    time.Duration // it does not run earlier than this from now
	Key      string        // the broker drops a second message with the same key and job
	Priority Priority
	Headers  map[string]string
	ID       string // the default is a new UUID
	NoResult bool   // the application will not wait for the result, so the hosts need not keep it
}

// Sent names a message. To ask about it in another process, fill in Queue, ID, Job and Ticket. Queue and ID alone name the
// latest message with that id.
type Sent struct {
	Queue, ID string
	// Duplicate is true if an earlier message had the same Key. ID and Ticket are then that message's, or "" if not known.
	Duplicate bool
	// Err is set in the results of SendMany if the broker has not confirmed this message.
	Err error
	// Job is the message's. Ticket tells the message from others with its id, and is "" if its result is not kept.
	Job, Ticket string
}

const (
	headerTicket = "Guesthand-Ticket"
	headerResult = "Guesthand-Result"
)

type wireMessage struct {
	ID        string              `json:"id,omitempty"`
	Job       string              `json:"job"`
	Key       string              `json:"key,omitempty"`
	Priority  Priority            `json:"priority,omitempty"`
	NotBefore *time.Time          `json:"not_before,omitempty"`
	Headers   map[string][]string `json:"headers,omitempty"`
	Payload   []byte              `json:"payload_base64,omitempty"`

	size int
}

type wireSent struct {
	ID        *string    `json:"id"`
	Ticket    string     `json:"ticket,omitempty"`
	Duplicate bool       `json:"duplicate"`
	Error     *wireError `json:"error"`
}

type sendAnswer struct {
	Messages []wireSent `json:"messages"`
	want     int
}

func (a *sendAnswer) complete() bool {
	for _, m := range a.Messages {
		if m.ID == nil {
			return false
		}
	}
	return len(a.Messages) == a.want
}

// Send returns when the broker has confirmed the message. If the answer is lost, it sends the message again under the
// same key and id.
func (c *Client) Send(ctx context.Context, queue string, m Message) (Sent, error) {
	sent, err := c.SendMany(ctx, queue, []Message{m})
	if len(sent) == 0 {
		return Sent{}, err
	}
	return sent[0], err
}

// SendMany sends messages in batches, and stops after a batch with an error. It returns a Sent for each message that it
// has tried, in their order. The others were not sent.
func (c *Client) SendMany(ctx context.Context, queue string, ms []Message) ([]Sent, error) {
	all := make([]Sent, 0, len(ms))
	err := c.inBatches(ctx, ms, func(wire []wireMessage) error {
		sent := c.sendBatch(ctx, queue, wire)
		all = append(all, sent...)
		for _, s := range sent {
			if s.Err != nil {
				return s.Err
			}
		}
		return nil
	})
	return all, err
}

func (c *Client) inBatches(ctx context.Context, ms []Message, send func([]wireMessage) error) error {
	trace := c.trace(ctx)
	var batch []wireMessage
	size := 0
	for _, m := range ms {
		w, err := m.wire(trace)
		if err != nil {
			return err
		}
		if len(batch) == batchMessages || (len(batch) > 0 && size+w.size > batchBytes) {
			if err := send(batch); err != nil {
				return err
			}
			batch, size = batch[:0], 0
		}
		batch = append(batch, w)
		size += w.size
	}
	if len(batch) == 0 {
		return nil
	}
	return send(batch)
}

func (c *Client) trace(ctx context.Context) map[string]string {
	headers := map[string]string{}
	if c.options.Trace != nil {
		c.options.Trace(ctx, headers)
	}
	return headers
}

func (m Message) wire(trace map[string]string) (w wireMessage, err error) {
	switch {
	case m.Job == "":
		return w, fail(ErrInvalid, "the message has no job")
	case m.Priority != "" && m.Priority != High && m.Priority != Normal && m.Priority != Low:
		return w, fail(ErrInvalid, "%q is not a priority; use high, normal or low", m.Priority)
	}
	w = wireMessage{ID: m.ID, Job: m.Job, Key: m.Key, Priority: m.Priority}
	if w.Payload, err = encode(m.Payload); err != nil {
		return w, err
	}
	w.size = len(w.Payload)
	if m.Delay > 0 {
		due := time.Now().Add(m.Delay).UTC()
		w.NotBefore = &due
	}
	for _, headers := range []map[string]string{trace, m.Headers} {
		for name, value := range headers {
			w.setHeader(name, value)
		}
	}
	if m.NoResult {
		w.setHeader(headerResult, "none")
	}
	w.Key = or(w.Key, w.header("Guesthand-Key"))
	w.ID = or(w.ID, or(w.header("Guesthand-Id"), w.header("ce-id")))
	return w, nil
}

func (w *wireMessage) header(name string) string {
	for own, values := range w.Headers {
		if strings.EqualFold(own, name) {
			return values[0]
		}
	}
	return ""
}

// stamp makes a text that only this send has. That becomes the message's ticket if its result is to be kept, and its id if
// it has none.
func (w *wireMessage) stamp() (fresh, ticket string) {
	fresh = newID()
	w.ID = or(w.ID, fresh)
	if w.header(headerResult) == "none" {
		return fresh, ""
	}
	for name := range w.Headers {
		if strings.EqualFold(name, headerTicket) { // of another message, whose headers were copied
			delete(w.Headers, name)
		}
	}
	w.setHeader(headerTicket, fresh)
	return fresh, fresh
}

func (w *wireMessage) setHeader(name, value string) {
	if w.Headers == nil {
		w.Headers = map[string][]string{}
	}
	w.Headers[name] = []string{value}
	w.size += len(name) + len(value)
}

// outgoing is a message that the broker has not confirmed yet.
type outgoing struct {
	wire    *wireMessage
	sent    *Sent
	fresh   string // see stamp
	autoKey bool   // the client has chosen the key
}

func (c *Client) sendBatch(ctx context.Context, queue string, wire []wireMessage) []Sent {
	_, keyless := c.keyless.Load(queue)
	sent := make([]Sent, len(wire))
	pending := make([]outgoing, len(wire))
	for i := range wire {
		w := &wire[i]
		fresh, _ := w.stamp()
		sent[i] = Sent{Queue: queue, ID: w.ID, Job: w.Job}
		pending[i] = outgoing{w, &sent[i], fresh, w.Key == "" && !keyless && !c.options.NoAutoKeys}
		if pending[i].autoKey {
			w.Key = fresh
		}
	}
	err := c.repeat(ctx, 0, func(host string) (err error) {
		for len(pending) > 0 && err == nil {
			pending, err = c.post(ctx, host, queue, pending)
		}
		return err
	})
	for _, o := range pending {
		o.sent.Err = err
	}
	return sent
}

// post sends messages once, and returns the ones to send again.
func (c *Client) post(ctx context.Context, host, queue string, pending []outgoing) (again []outgoing, err error) {
	wire := make([]*wireMessage, len(pending))
	for i, o := range pending {
		wire[i] = o.wire
	}
	got := sendAnswer{want: len(wire)}
	r := request{method: http.MethodPost, path: "/v1/queues/" + segment(queue) + "/messages", body: map[string]any{"messages": wire}}
	if err := c.once(ctx, host, r, &got); err != nil {
		return pending, err
	}
	for i, o := range pending {
		if got.Messages[i].Error == nil {
			c.confirm(o, got.Messages[i])
			continue
		}
		switch refused := got.Messages[i].Error.ofMessage(); {
		case errors.Is(refused, ErrUnavailable):
			again = append(again, o)
			err = refused
		case errors.Is(refused, ErrUnsupported) && o.autoKey && o.wire.Key != "":
			o.wire.Key = "" // the broker may have no keys
			again = append(again, o)
		default:
			o.sent.Err = refused
		}
	}
	return again, err
}

func (c *Client) confirm(o outgoing, got wireSent) {
	o.sent.Ticket = got.Ticket
	repeat := o.autoKey || got.Ticket == o.fresh || *got.ID == o.fresh // a duplicate is an earlier try of this send
	switch {
	case o.autoKey && o.wire.Key == "":
		c.keyless.Store(o.sent.Queue, true)
	case got.Duplicate && !repeat:
		o.sent.ID = *got.ID
		o.sent.Duplicate = true
	}
}

// newID returns a UUID of version 7, like the ids that a host makes.
func newID() string {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], uint64(time.Now().UnixMilli())<<16)
	if _, err := rand.Read(b[6:]); err != nil {
		panic(err) // as Read itself does since Go 1.24
	}
	b[6] = b[6]&0x0f | 0x70
	b[8] = b[8]&0x3f | 0x80
	h := hex.EncodeToString(b[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}
