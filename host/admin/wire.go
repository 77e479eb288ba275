package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/shipping"
)

// The formats that only the API uses. Everything else looks like the output of --json.

// message is a message in POST /v1/queues/Q/messages.
type message struct {
	ID        string         `json:"id,omitempty"`
	Job       string         `json:"job"`
	Key       string         `json:"key,omitempty"`
	Priority  string         `json:"priority,omitempty"`
	NotBefore notBefore      `json:"not_before,omitzero"`
	Headers   drivers.Header `json:"headers,omitempty"`
	Payload   []byte         `json:"payload_base64,omitempty"`
}

func (m message) plain() drivers.Message {
	return drivers.Message{ID: m.ID, Job: m.Job, Key: m.Key, Priority: m.Priority,
		NotBefore: m.NotBefore.Time, Headers: m.Headers, Payload: m.Payload}
}

func wireMessage(m drivers.Message) message {
	return message{ID: m.ID, Job: m.Job, Key: m.Key, Priority: m.Priority,
		NotBefore: notBefore{m.NotBefore}, Headers: m.Headers, Payload: m.Payload}
}

// notBefore can be a number, or a text in any format of drivers.ParseTime.
type notBefore struct{ time.Time }

// UnmarshalJSON implements json.Unmarshaler.
func (t *notBefore) UnmarshalJSON(b []byte) (err error) {
	text := string(b)
	if b[0] == '"' || text == "null" {
		text = ""
		if err := json.Unmarshal(b, &text); err != nil {
			return err
		}
	}
	if t.Time, err = drivers.ParseTime(text); err != nil {
		return fmt.Errorf("not_before: %w", err)
	}
	return nil
}

type sendRequest struct {
	Messages messages `json:"messages"`
}

type messages []message

// UnmarshalJSON implements json.Unmarshaler. It stops after maxMessages, because a body full of {} would take
// gigabytes.
func (ms *messages) UnmarshalJSON(b []byte) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if first, err := d.Token(); err != nil || first != json.Delim('[') {
		return errors.New("messages must be a list")
	}
	for d.More() {
		if len(*ms) == maxMessages {
			return fmt.Errorf("the request has too many messages; send 1 to %d", maxMessages)
		}
		var m message
		if err := d.Decode(&m); err != nil {
			return err
		}
		*ms = append(*ms, m)
	}
	return nil
}

// sent is the result for one message, like drivers.Sent.
type sent struct {
	ID        string     `json:"id"`
	Ticket    string     `json:"ticket,omitempty"`
	Duplicate bool       `json:"duplicate,omitempty"`
	Error     *wireError `json:"error,omitempty"`
}

func sentOf(s drivers.Sent) sent {
	return sent{ID: s.ID, Ticket: s.Ticket, Duplicate: s.Duplicate, Error: toWire(s.Err)}
}

type sendResponse struct {
	Messages []sent `json:"messages"`
}

// wireError is an error. Code is set for the errors in wireCodes, so that clients can recognize them.
type wireError struct {
	Code string `json:"code,omitempty"`
	Text string `json:"text"`
}

var wireCodes = map[string]error{
	"not_found":   drivers.ErrNotFound,
	"unsupported": drivers.ErrUnsupported,
	"too_large":   drivers.ErrTooLarge,
	"closed":      drivers.ErrClosed,
	"invalid":     drivers.ErrInvalid,
	"sealed":      host.ErrCohortClosed,
	"conflict":    shipping.ErrConflict,
	"refused":     shipping.ErrRefused,
	"quota":       drivers.ErrQuota,
}

func toWire(err error) *wireError {
	if err == nil {
		return nil
	}
	w := &wireError{Text: err.Error()}
	for code, known := range wireCodes {
		if errors.Is(err, known) {
			w.Code = code
		}
	}
	return w
}

// RemoteError is an error that the host returned.
type RemoteError struct {
	Status int // the HTTP status
	Text   string
	known  error
}

func (e *RemoteError) Error() string { return e.Text }
func (e *RemoteError) Unwrap() error { return e.known }

func (w *wireError) toError(status int) error {
	if w == nil {
		return nil
	}
	return &RemoteError{Status: status, Text: w.Text, known: wireCodes[w.Code]}
}

type errorResponse struct {
	Error *wireError `json:"error"`
}

// list is an answer with many items.
type list[T any] struct {
	Items []T `json:"items"`
}

// orEmpty returns a list that is [] in JSON, even if items is nil.
func orEmpty[T any](items []T) list[T] {
	if items == nil {
		items = []T{}
	}
	return list[T]{items}
}
