package natsdriver

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/listing"
)

// A stream has no index of due times. So both lists read the stream in the order of its sequences, and skip the messages of
// the other list. They use no consumer, and so take nothing from the workers.

// secondEntry begins the entry of a message in the stream of the subqueues. The rest of an entry is the message's sequence.
const secondEntry = "s"

// listMargin is how long before the caller's deadline a page ends. Each message takes a request, so a busy server may be too
// slow for a whole page, and a short page is better than an error.
const listMargin = time.Second

// listPosition is a place in the streams of a queue. The stream of the subqueues follows the main stream.
type listPosition struct {
	Second bool   `json:"s,omitempty"`
	Seq    uint64 `json:"n,omitempty"` // the last sequence that was read; 0 at the start of a stream
	// Split is set if many delayed messages are at the start of the stream. The list of ready messages then begins after this
	// sequence, and reads the start of the stream last. Wrapped is true during that last part.
	Split   uint64 `json:"x,omitempty"`
	Wrapped bool   `json:"w,omitempty"`
}

// ListWaiting implements drivers.Lister.
func (n narrower) ListWaiting(ctx context.Context, o drivers.ListOptions) (drivers.Page, error) {
	page, err := listing.Begin[listPosition](o)
	if err != nil {
		return drivers.Page{}, err
	}
	if !page.At.Second {
		err = n.first.list(ctx, page, o.Delayed)
	}
	second := n.second()
	if err == nil && second != nil && page.Room() > 0 {
		if !page.At.Second {
			page.At = listPosition{Second: true}
		}
		err = second.list(ctx, page, o.Delayed)
	}
	return page.Result(), wrap(n.first.d.withDenial(err), "list "+n.first.n.queue)
}

// At implements drivers.Lister.
func (n narrower) At(entry string, match func(*drivers.Delivery) bool) drivers.Finder {
	f := finder{first: n.first, match: match, entry: entry}
	if rest, ok := strings.CutPrefix(entry, secondEntry); ok && n.second() != nil {
		f.first = n.second()
		f.entry = rest
	}
	return f
}

// list reads the stream until the page is full or the stream ends.
func (sr *searcher) list(ctx context.Context, page *listing.Page[listPosition], delayed bool) error {
	if sr.closing.Load() {
		return drivers.ErrClosed
	}
	_, at, err := sr.begin(ctx)
	if err != nil {
		return err
	}
	at.listing = true
	atStart := page.At == listPosition{}
	if atStart && !delayed && at.pending > drivers.MaxListed {
		page.At = listPosition{Seq: at.Stream, Split: at.Stream}
	}
	for page.Room() > 0 {
		next := page.At
		// The stream keeps finished messages. With priorities, the floor of one consumer is above messages that the others need.
		if at.shared && !sr.sharesStream() {
			next.Seq = max(next.Seq, at.floor)
		}
		m, err := sr.d.rawMessage(ctx, sr.n.stream, getRequest{Seq: next.Seq + 1, NextFor: sr.searched()})
		ended := isAPIError(err, codeNoMessage) || (err == nil && next.Wrapped && m.Seq > next.Split)
		switch {
		case ended && next.Split > 0 && !next.Wrapped:
			page.At = listPosition{Split: next.Split, Wrapped: true}
			continue
		case ended:
			return nil
		case err != nil:
			return err
		}
		next.Seq = m.Seq
		listed, err := sr.listed(ctx, m, at)
		switch {
		case err != nil:
			return err
		case listed == nil || listed.NotBefore.IsZero() == delayed:
			page.Skip(next, len(m.Data))
		default:
			page.Add(next, *listed)
		}
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < listMargin {
			page.End()
		}
	}
	return nil
}

// listed describes a stored message. It returns nil if the message certainly does not wait.
func (sr *searcher) listed(ctx context.Context, m *storedMessage, at position) (*drivers.Listed, error) {
	lv := sr.priorities.levelOf(m.Subject)
	if lv == nil || m.Subject == lv.anchor || lv.decoder.inFlight.has(m.Seq) {
		return nil, nil
	}
	f, err := sr.read(ctx, lv, m, at, func(string) bool { return true })
	switch {
	case errors.Is(err, errNewerTally):
		f.d.Broken = err.Error()
	case err != nil:
		return nil, err
	}
	delivered := f.due.IsZero() && f.d.Redelivered
	if delivered && f.shared && f.rec == nil { // the message runs or has ended
		return nil, nil
	}
	listed := &drivers.Listed{Delivery: f.d, Entry: number(m.Seq), MaybeHeld: delivered}
	listed.NotBefore = f.due
	if m.Header == nil && len(m.Hdrs) > 0 {
		listed.Broken = brokenHeaderText
	}
	if sr.n.subqueues() {
		listed.Entry = secondEntry + listed.Entry
	}
	return listed, nil
}
