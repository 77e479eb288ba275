package cohort

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
)

// Settings are the choices of a cohort's author.
type Settings struct {
	Name    string        `json:"name,omitempty"`    // for people
	Timeout time.Duration `json:"timeout,omitempty"` // 0: DefaultTimeout
	// Hold makes dead letters hold back the end, until they are replayed or dropped.
	Hold bool `json:"hold,omitempty"`
}

// Validate refuses settings that are out of bounds.
func (c Settings) Validate() error {
	switch {
	case len(c.Name) > drivers.MaxName || !utf8.ValidString(c.Name) || strings.ContainsFunc(c.Name, unicode.IsControl):
		return Refuse(drivers.ErrInvalid, "a cohort's name is one line of at most %d bytes", drivers.MaxName)
	case c.Timeout < 0 || c.Timeout > MaxTimeout:
		return Refuse(drivers.ErrInvalid, "a cohort's timeout is positive and at most 365 days, not %s", c.Timeout)
	}
	return nil
}

// Message is a member or a closing message, as it is stored until it is sent.
type Message struct {
	Queue     string         `json:"queue"`
	ID        string         `json:"id,omitempty"`
	Job       string         `json:"job"`
	Key       string         `json:"-"` // refused
	Priority  string         `json:"priority,omitempty"`
	Headers   drivers.Header `json:"headers,omitempty"`
	Payload   []byte         `json:"payload,omitempty"`
	NotBefore time.Time      `json:"not_before,omitzero"`
	// Closes is set if the message waits for a cohort that is not open yet.
	Closes *Plan `json:"closes,omitempty"`
	// Erased is true if the message is never sent, because its customer was erased.
	Erased bool `json:"erased,omitempty"`
}

// To addresses a message to a queue.
func To(queue string, m drivers.Message) *Message {
	return &Message{Queue: queue, ID: m.ID, Job: m.Job, Key: m.Key, Priority: m.Priority,
		Headers: m.Headers, Payload: m.Payload, NotBefore: m.NotBefore}
}

// Plain returns the message as a driver takes it, with a copy of its headers.
func (m *Message) Plain() drivers.Message {
	return drivers.Message{ID: m.ID, Job: m.Job, Key: m.Key, Priority: m.Priority,
		Headers: m.Headers.Clone(), Payload: m.Payload, NotBefore: m.NotBefore}
}

// Open opens a cohort, unless there is one with this id. If closing has no job, it only names the cohort's queue.
func (s *Store) Open(ctx context.Context, id string, c Settings, closing *Message) (Status, error) {
	if err := c.Validate(); err != nil {
		return Status{}, err
	}
	if closing.Job != "" {
		if err := s.check(ctx, []*Message{closing}, 0); err != nil {
			return Status{}, fmt.Errorf("the closing message: %w", err)
		}
	}
	if err := s.o.Ready(ctx); err != nil {
		return Status{}, err
	}
	h, err := s.open(ctx, id, c, *closing)
	if err != nil {
		return Status{}, err
	}
	return h.status(), nil
}

func (s *Store) open(ctx context.Context, id string, c Settings, closing Message) (*head, error) {
	h, err := s.headOrMark(ctx, id, time.Now())
	if err == nil && h.Deleted {
		if err := s.moveMark(ctx, h); err != nil {
			return nil, err
		}
	} else if !errors.Is(err, drivers.ErrNotFound) {
		return h, err
	}
	now := time.Now().UTC().Truncate(time.Millisecond)
	h = &head{ID: id, Name: c.Name, Queue: closing.Queue, Then: closing.Job, Hold: c.Hold,
		Opened: now, Deadline: now.Add(cmp.Or(c.Timeout, DefaultTimeout))}
	err = s.index.enlist(ctx, h) // first, so that no cohort is without a sweeper
	s.active.Store(true)
	if err != nil {
		return nil, err
	}
	if closing.Job != "" {
		closing.Closes, closing.Headers = nil, closing.Headers.Clone()
		h.life().stamp(closing.Headers)
		if h.Closing, _, err = s.blobs.put(ctx, h, closing); err != nil {
			return nil, err
		}
	}
	return s.heads.update(ctx, id, h.ttl(), func(found *head) error {
		if found.ID == "" || found.Deleted {
			*found = *h
		}
		return nil
	})
}

// maxDepth is how deep the cohorts of one run can be nested.
const maxDepth = 16

// check refuses messages that their brokers would refuse. A member that is counted must also be sent.
func (s *Store) check(ctx context.Context, ms []*Message, depth int) error {
	if depth > maxDepth {
		return Refuse(drivers.ErrTooLarge, "a run can nest cohorts %d deep", maxDepth)
	}
	var info drivers.Info
	for i, m := range ms {
		var err error
		if i == 0 || m.Queue != ms[i-1].Queue {
			if info, err = s.o.Queue(ctx, m.Queue); err != nil {
				return err
			}
		}
		if err = m.check(info); err == nil && m.Closes != nil {
			err = s.check(ctx, m.Closes.Members, depth+1)
		}
		if err != nil && len(ms) > 1 {
			return fmt.Errorf("message %d of %d: %w", i+1, len(ms), err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// check also takes over an id or a time that the message has in a header.
func (m *Message) check(info drivers.Info) error {
	out, err := m.Plain().Outgoing("")
	switch {
	case err != nil:
		return Refuse(drivers.ErrInvalid, "%v", err)
	case out.Key != "":
		return Refuse(drivers.ErrInvalid, "%v", ErrKey)
	case out.Headers.Level() != drivers.Normal && !info.Caps.Priorities:
		return Refuse(drivers.ErrUnsupported, "the broker of queue %s has no priorities", m.Queue)
	case info.MaxPayload > 0 && len(m.Payload) > info.MaxPayload:
		return Refuse(drivers.ErrTooLarge, "payload of %d bytes, and the broker of queue %s takes %d", len(m.Payload), m.Queue, info.MaxPayload)
	}
	m.ID, m.NotBefore = out.ID, out.NotBefore
	_, err = delayOf(m.Headers)
	return err
}

// ErrKey says why messages with a key are refused.
var ErrKey = errors.New("a message of a cohort cannot have a key, because the cohort would wait for a dropped duplicate")
