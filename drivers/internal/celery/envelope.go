package celery

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// envelope is how Celery stores a message on a broker that has no headers of its own.
type envelope[Value any] struct {
	Body            string           `json:"body"`
	ContentType     string           `json:"content-type"`
	ContentEncoding string           `json:"content-encoding"`
	Headers         map[string]Value `json:"headers"`
	Properties      map[string]Value `json:"properties"`
}

// Unwrap returns the message in an envelope. With an error, it returns what it could read, for a dead letter.
func Unwrap(raw []byte) (drivers.Message, error) {
	var e envelope[json.RawMessage]
	if err := json.Unmarshal(raw, &e); err != nil {
		return drivers.Message{Payload: raw, Headers: drivers.Header{}}, fmt.Errorf("it is not a message of Celery: %w", err)
	}
	h, err := headersOf(e.Headers)
	m := drivers.Message{Payload: raw, Headers: h,
		ID:  drivers.Shorten(cmp.Or(first(h, abi.HeaderID), first(h, ID))),
		Job: drivers.Shorten(cmp.Or(first(h, abi.HeaderJob), first(h, Task)))}
	if err != nil {
		return m, err
	}
	if priority := textOf(e.Properties["priority"]); priority != "" && priority != "0" {
		h.Set(Priority, priority)
	}
	body, err := bodyOf(&e)
	if err != nil {
		return m, fmt.Errorf("the task's body: %w", err)
	}
	m.Payload, m.NotBefore, err = Read(h, e.ContentType, body)
	return m, err
}

func headersOf(typed map[string]json.RawMessage) (drivers.Header, error) {
	h, values := drivers.Header{}, map[string]json.RawMessage{}
	for name, v := range typed {
		h[name] = []string{textOf(v)}
		noLimits := name == "timelimit" && strings.ReplaceAll(string(v), " ", "") == "[null,null]"
		if v[0] != '"' && !HasKnownType(name) && !noLimits {
			values[name] = v
		}
	}
	if len(values) == 0 {
		return h, nil
	}
	text, err := json.Marshal(values)
	h.Set(Values, string(text))
	return h, err
}

// textOf returns a text without its quotes, null as "", and other values as they are written.
func textOf(v json.RawMessage) string {
	var s string
	if json.Unmarshal(v, &s) != nil {
		return string(v)
	}
	return s
}

// PriorityOf returns the number in the header Priority, or 0.
func PriorityOf(h drivers.Header) uint8 {
	n, _ := strconv.ParseUint(first(h, Priority), 10, 8) // too large a number gives the largest
	return uint8(n)
}

// Wrap returns the envelope in which a Celery worker can run a message of this queue.
func Wrap(m drivers.Message, queue string) ([]byte, error) {
	headers := map[string]any{}
	for name := range m.Headers {
		headers[name] = first(m.Headers, name)
	}
	var values map[string]json.RawMessage
	if json.Unmarshal([]byte(first(m.Headers, Values)), &values) == nil { // else it stays for the handler to refuse
		delete(headers, Values)
	}
	for name, v := range values {
		if !IsOfHost(name) {
			headers[name] = v
		}
	}
	delete(headers, Priority)
	headers[ID] = cmp.Or(first(m.Headers, ID), m.ID)
	headers[Task] = cmp.Or(first(m.Headers, Task), m.Job)
	headers["lang"] = "py"
	if !m.NotBefore.IsZero() {
		headers[ETA] = FormatTime(m.NotBefore)
	}
	return json.Marshal(envelope[any]{
		Body: base64.StdEncoding.EncodeToString(m.Payload), ContentType: ContentType, ContentEncoding: "utf-8",
		Headers: headers,
		Properties: map[string]any{
			"body_encoding":  "base64",
			"correlation_id": headers[ID],
			"delivery_info":  map[string]string{"exchange": "", "routing_key": queue},
			"delivery_mode":  2,
			"delivery_tag":   rand.Text(),
			"priority":       PriorityOf(m.Headers),
		},
	})
}

// CommandIn returns the control command in an envelope.
func CommandIn(raw []byte) ([]byte, error) {
	var e envelope[json.RawMessage]
	if err := json.Unmarshal(raw, &e); err != nil {
		return nil, err
	}
	return bodyOf(&e)
}

func bodyOf(e *envelope[json.RawMessage]) ([]byte, error) {
	if textOf(e.Properties["body_encoding"]) == "base64" {
		return base64.StdEncoding.DecodeString(e.Body)
	}
	return []byte(e.Body), nil
}

// Unacked is a task that one of Celery's workers has taken from Redis, and has not acknowledged.
type Unacked struct {
	Exchange, RoutingKey string
	Priority             uint8
	Envelope             []byte // marked as redelivered
}

// ReadUnacked reads an entry of kombu's hash of such tasks.
func ReadUnacked(entry []byte) (u Unacked, err error) {
	var e envelope[json.RawMessage]
	if err := json.Unmarshal(entry, &[]any{&e, &u.Exchange, &u.RoutingKey}); err != nil {
		return u, err
	}
	if e.Headers != nil {
		e.Headers["redelivered"] = json.RawMessage("true")
	}
	u.Priority = PriorityOf(drivers.Header{Priority: {textOf(e.Properties["priority"])}})
	u.Envelope, err = json.Marshal(e)
	return u, err
}
