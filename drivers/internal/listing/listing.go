// Package listing has what all implementations of drivers.Lister and drivers.KeyLister share: the bounds of a page, and its cursors.
package listing

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// maxBytes is the size of payloads and headers after which a page ends.
const maxBytes = 8 << 20

// never is the latest time in a list. Producers can store later times than JSON can write.
var never = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// ErrCursor is the error for a cursor that the list has not made.
var ErrCursor = fmt.Errorf("the cursor does not belong to this list; begin at the first page: %w", drivers.ErrInvalid)

// Page collects the messages of one page. P is the driver's position in a queue, and must be a type that JSON can encode.
type Page[P any] struct {
	// At is the position after the last message that was read. It is zero at the start of a list.
	At P

	o           drivers.ListOptions
	messages    []drivers.Listed
	read, bytes int
	ended       bool
}

type cursor[P any] struct {
	Delayed bool `json:"d,omitempty"`
	At      *P   `json:"at"`
}

// Begin returns an empty page at the position that the options name.
func Begin[P any](o drivers.ListOptions) (*Page[P], error) {
	if o.Limit <= 0 {
		o.Limit = drivers.MaxListed
	}
	p := &Page[P]{o: o}
	if o.After == "" {
		return p, nil
	}
	var c cursor[P]
	text, err := base64.RawURLEncoding.DecodeString(o.After)
	if err != nil || json.Unmarshal(text, &c) != nil || c.At == nil || c.Delayed != o.Delayed {
		return nil, ErrCursor
	}
	p.At = *c.At
	return p, nil
}

// Room returns how many more messages the driver may read for the page.
func (p *Page[P]) Room() int {
	if p.ended || p.bytes >= maxBytes {
		return 0
	}
	return min(p.o.Limit-len(p.messages), drivers.MaxListed-p.read)
}

// End leaves the page without room, although the list goes on.
func (p *Page[P]) End() { p.ended = true }

// Skip moves on to a position without listing a message. size is how many bytes the driver has read for that.
func (p *Page[P]) Skip(at P, size int) {
	p.At = at
	p.read++
	p.bytes += size
}

// Add lists a message and moves on to the position after it. It copies the part of the payload that it keeps.
func (p *Page[P]) Add(at P, m drivers.Listed) {
	size := len(m.Payload)
	for name, values := range m.Headers {
		for _, value := range values {
			size += len(name) + len(value)
		}
	}
	p.Skip(at, size)
	m.Size = max(m.Size, len(m.Payload))
	m.Payload = bytes.Clone(m.Payload[:min(len(m.Payload), drivers.MaxListedPayload)])
	m.EnqueuedAt = bounded(m.EnqueuedAt)
	m.NotBefore = bounded(m.NotBefore)
	m.Carry.State = nil
	m.Token = nil
	m.Cursor = p.cursor()
	p.messages = append(p.messages, m)
}

func bounded(t time.Time) time.Time {
	switch {
	case t.After(never):
		return never
	case t.Unix() <= 0:
		return time.Time{}
	}
	return t
}

// Result returns the page. If it still has room, the driver must have reached the end of the list.
func (p *Page[P]) Result() drivers.Page {
	page := drivers.Page{Messages: p.messages}
	if p.Room() == 0 {
		page.Next = p.cursor()
	}
	return page
}

func (p *Page[P]) cursor() string {
	text, err := json.Marshal(cursor[P]{Delayed: p.o.Delayed, At: &p.At})
	if err != nil {
		panic(err) // it depends only on the type P, so tests find it
	}
	return base64.RawURLEncoding.EncodeToString(text)
}
