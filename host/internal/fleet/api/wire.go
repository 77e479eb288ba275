package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Message is a message in POST /v1/queues/Q/messages.
type Message struct {
	ID        string         `json:"id,omitempty"`
	Job       string         `json:"job"`
	Key       string         `json:"key,omitempty"`
	Priority  string         `json:"priority,omitempty"`
	NotBefore NotBefore      `json:"not_before,omitzero"`
	Headers   drivers.Header `json:"headers,omitempty"`
	Payload   []byte         `json:"payload_base64,omitempty"`
}

// Plain returns the message as a driver takes it.
func (m Message) Plain() drivers.Message {
	return drivers.Message{ID: m.ID, Job: m.Job, Key: m.Key, Priority: m.Priority,
		NotBefore: m.NotBefore.Time, Headers: m.Headers, Payload: m.Payload}
}

// MessageOf is the reverse of Plain.
func MessageOf(m drivers.Message) Message {
	return Message{ID: m.ID, Job: m.Job, Key: m.Key, Priority: m.Priority,
		NotBefore: NotBefore{m.NotBefore}, Headers: m.Headers, Payload: m.Payload}
}

// NotBefore can be a number, or a text in any format of drivers.ParseTime.
type NotBefore struct{ time.Time }

// UnmarshalJSON implements json.Unmarshaler.
func (t *NotBefore) UnmarshalJSON(b []byte) (err error) {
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

// Messages are the messages of one request.
type Messages []Message

// UnmarshalJSON implements json.Unmarshaler. It stops after MaxMessages, because a body full of {} would take
// gigabytes.
func (ms *Messages) UnmarshalJSON(b []byte) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if first, err := d.Token(); err != nil || first != json.Delim('[') {
		return errors.New("messages must be a list")
	}
	for d.More() {
		if len(*ms) == MaxMessages {
			return fmt.Errorf("the request has too many messages; send 1 to %d", MaxMessages)
		}
		var m Message
		if err := d.Decode(&m); err != nil {
			return err
		}
		*ms = append(*ms, m)
	}
	return nil
}

// List is an answer with many items.
type List[T any] struct {
	Items []T `json:"items"`
}

// ListOf returns a list that is [] in JSON, even if items is nil.
func ListOf[T any](items []T) List[T] {
	if items == nil {
		items = []T{}
	}
	return List[T]{items}
}

// Started is the answer to a request that sends or starts a message.
type Started struct {
	ID string `json:"id"`
}

// CheckSize refuses a message whose size would make it a dead letter, if the host knows the limit of its handler.
func CheckSize(host any, queue string, m drivers.Message) error {
	limiter, ok := host.(interface {
		PayloadLimit(queue, job string) (bytes int, known bool)
	})
	if !ok {
		return nil
	}
	if limit, known := limiter.PayloadLimit(queue, m.Job); known && len(m.Payload) > limit {
		return overLimit{len(m.Payload), limit}
	}
	return nil
}

// overLimit is a drivers.ErrTooLarge for which the broker is not to blame.
type overLimit struct{ size, limit int }

func (overLimit) Unwrap() error { return drivers.ErrTooLarge }

func (e overLimit) Error() string {
	return fmt.Sprintf("payload of %d bytes is over the handler's limit of %d; raise payload under [handlers.JOB], "+
		"or store the data elsewhere and send its address", e.size, e.limit)
}
