package cohort

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// The index forgets finished cohorts, and no page names the details that a replay has replaced. So an erasure reads all blobs of the
// bucket. It rewrites them under their names, which needs no room, and leaves the states of the members as they are.

// ReasonErased says in a Status or a Member that an erasure has deleted something.
const ReasonErased = "erased"

// Erasure selects what a customer has sent until a time.
type Erasure struct {
	Has    func(customer string) bool
	Until  time.Time
	Covers func(queue, handler string) bool
	DryRun bool // only counts
}

// Found is what an Erasure has found.
type Found struct {
	Results int // and errors, of members
	Closing int // messages that were not sent yet
	// Unowned is true if a host that noted no customers has stored results or errors. They stay.
	Unowned bool
}

func (e Erasure) means(d Details) bool {
	return e.Has(d.Customer) && d.Sent <= e.Until.UnixMilli() && e.Covers(d.Queue, d.Job)
}

// describe returns the Details that a message has without a run.
func (s *Store) describe(queue string, d *drivers.Delivery) Details {
	handler, customer := s.o.Whose(queue, d)
	return Details{ID: d.ID, Queue: queue, Job: handler, Customer: customer, Sent: tree.FirstSent(d).UnixMilli()}
}

// detailsOf is describe for a member that is about to be counted. Nothing is kept of an erased one.
func (s *Store) detailsOf(queue string, d *drivers.Delivery, failure string) Details {
	if s.o.Erased(queue, d) {
		return Details{Erased: true}
	}
	details := s.describe(queue, d)
	details.Error = failure
	return details
}

// asSent returns a stored message as if it had been sent when it was stored.
func (m *Message) asSent(stored time.Time) *drivers.Delivery {
	return &drivers.Delivery{ID: m.ID, Job: m.Job, Headers: m.Headers, Payload: m.Payload, EnqueuedAt: stored}
}

// blankErased empties the stored messages whose customers were erased since. The members of an inner cohort may be those of others.
func (s *Store) blankErased(ms []*Message, stored time.Time) {
	for _, m := range ms {
		if s.o.Erased(m.Queue, m.asSent(stored)) {
			*m = Message{Queue: m.Queue, Job: m.Job, Closes: m.Closes, Erased: true}
		}
		if m.Closes != nil {
			s.blankErased(m.Closes.Members, stored)
		}
	}
}

// countErased counts a message that is never sent as cancelled, if it is a member.
func (s *Store) countErased(ctx context.Context, m *Message) error {
	if ref, isMember := RefOf(m.Headers); isMember {
		return s.Count(ctx, []End{{ref, Cancelled, Details{Erased: true}}})[0]
	}
	return nil
}

// dropClosing lets a cohort end without its closing message. Released hosts send none either, because Then is "".
func (s *Store) dropClosing(ctx context.Context, h *head, closing *Message) error {
	if h.End == nil || !h.End.Sent {
		if err := s.countErased(ctx, closing); err != nil { // an outer cohort must not wait for the message
			return err
		}
	}
	_, err := s.change(ctx, h, func(h *head) error {
		h.Name, h.Then = "", ""
		h.Sealed, h.Erased = true, true
		if h.End != nil {
			h.End.Sent = true
		}
		return nil
	})
	return err
}

// blobName names a blob of any cohort, also of a deleted one.
type blobName struct {
	life
	blob blob
}

// parseBlobKey is the reverse of blob.key.
func parseBlobKey(key []byte) (name blobName, part int, ok bool) {
	fields := strings.Split(string(key), "-")
	if len(fields) != 5 || fields[2] != "blob" {
		return name, 0, false
	}
	opened, badTime := strconv.ParseInt(fields[1], 36, 64)
	b, badName := strconv.ParseUint(fields[3], 36, 64)
	part, badPart := strconv.Atoi(fields[4])
	return blobName{life{fields[0], opened}, blob(b)}, part, cmp.Or(badTime, badName, badPart) == nil
}

// standIn returns a head that is enough to reach the blob. Its values last as long as those of a cohort whose time ends now.
func (n blobName) standIn() *head {
	return &head{ID: n.id, Opened: time.UnixMilli(n.opened), Deadline: time.Now()}
}

// Erase deletes the ids, results and errors of a customer's members, and the closing messages for that customer. It can be repeated at
// any later time. It goes on after a failure, so that as little as possible stays.
func (s *Store) Erase(ctx context.Context, e Erasure) (found Found, failed error) {
	lister, ok := s.o.Existing.(drivers.KeyLister)
	if used, err := s.index.everUsed(ctx); !used {
		return found, err
	} else if !ok {
		return found, drivers.ErrUnsupported
	}
	lastParts := map[blobName]int{} // of the blobs with several parts
	for after, more := "", true; more; more = after != "" {
		keys, next, err := lister.ListKeys(ctx, nil, after, 0)
		if err != nil && !errors.Is(err, drivers.ErrNotFound) { // a restore may have taken the bucket
			return found, cmp.Or(failed, err)
		}
		for _, key := range keys {
			switch name, part, isBlob := parseBlobKey(key); {
			case !isBlob || name.opened > e.Until.UnixMilli():
			case part > 0:
				lastParts[name] = max(lastParts[name], part)
			default:
				failed = cmp.Or(failed, s.eraseBlob(ctx, e, name, &found))
			}
		}
		after = next
	}
	for name, last := range lastParts {
		if !e.DryRun {
			failed = cmp.Or(failed, s.blobs.dropTail(ctx, name.standIn(), name.blob, last))
		}
	}
	return found, failed
}

func (s *Store) eraseBlob(ctx context.Context, e Erasure, name blobName, found *Found) error {
	for {
		old, err := s.blobs.text(ctx, name.standIn(), name.blob)
		if errors.Is(err, errNoBlob) { // it is being written or deleted
			return nil
		}
		switch {
		case bytes.HasPrefix(old, []byte(`{`)):
			err = s.eraseClosing(ctx, e, name, old, found)
		case bytes.HasPrefix(bytes.TrimLeft(old, " "), []byte(`[{"n":`)):
			err = s.eraseDetails(ctx, e, name, old, found)
		} // Otherwise it has members that wait to be sent. They are deleted then, and blankErased holds the erased ones back.
		if !errors.Is(err, drivers.ErrNotFound) { // another erasure or a deletion was faster
			return err
		}
	}
}

// headOfBlob returns a stand-in, and false, if the blob's cohort is gone.
func (s *Store) headOfBlob(ctx context.Context, name blobName) (*head, bool, error) {
	h, err := s.head(ctx, name.id, time.Now())
	if errors.Is(err, drivers.ErrNotFound) || (err == nil && h.life() != name.life) {
		return name.standIn(), false, nil
	}
	return h, err == nil, err
}

func (s *Store) eraseClosing(ctx context.Context, e Erasure, name blobName, old []byte, found *Found) error {
	var m Message
	if err := json.Unmarshal(old, &m); err != nil || m.Erased || !e.means(s.describe(m.Queue, m.asSent(time.UnixMilli(name.opened)))) {
		return err
	}
	h, exists, err := s.headOfBlob(ctx, name)
	closes := exists && h.Closing == name.blob
	if closes && (h.End == nil || !h.End.Sent) {
		found.Closing++
	}
	if err != nil || e.DryRun {
		return err
	}
	if closes {
		if err := s.dropClosing(ctx, h, &m); err != nil {
			return err
		}
	}
	return s.blobs.shorten(ctx, h, name.blob, old, Message{Queue: m.Queue, Erased: true})
}

func (s *Store) eraseDetails(ctx context.Context, e Erasure, name blobName, old []byte, found *Found) error {
	var list []Details
	if err := json.Unmarshal(old, &list); err != nil {
		return err
	}
	changed := false
	for i, d := range list {
		hasText := len(d.Result)+len(d.Error) > 0
		if d.Sent == 0 && !d.Erased { // only the owner of its handler can be found out
			d.Customer = s.describe(d.Queue, &drivers.Delivery{Job: d.Job, EnqueuedAt: time.UnixMilli(name.opened)}).Customer
			found.Unowned = found.Unowned || (hasText && d.Customer == "" && e.Covers(d.Queue, d.Job))
		}
		if d.Erased || !e.means(d) {
			continue
		}
		list[i], changed = Details{Number: d.Number, Erased: true}, true
		if hasText {
			found.Results++
		}
	}
	if !changed || e.DryRun {
		return nil
	}
	h, _, err := s.headOfBlob(ctx, name)
	if err != nil {
		return err
	}
	return s.blobs.shorten(ctx, h, name.blob, old, list)
}
