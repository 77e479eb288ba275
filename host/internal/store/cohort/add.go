package cohort

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// Addition is messages that join a cohort together, or not at all.
type Addition struct {
	Key      string // of two additions with the same key, only the first counts
	Messages []*Message
	Seal     bool
	byMember bool
}

// Added says which numbers the messages of an addition got.
type Added struct {
	First     int  `json:"first"`
	Count     int  `json:"count"`
	Duplicate bool `json:"duplicate"` // the numbers are those of an earlier addition with the same key
}

// receipt records an addition that was sent.
type receipt struct {
	First int    `json:"first"`
	Count int    `json:"count"`
	Sum   uint32 `json:"sum"` // of its jobs and payloads
}

// unsent is an addition that is counted, but not wholly sent.
type unsent struct {
	receipt
	Key      string    `json:"key"`
	Messages blob      `json:"messages"`
	Parts    int       `json:"parts"`
	Sent     int       `json:"sent"`
	Claimed  time.Time `json:"claimed"`        // when a host last worked on it
	Added    time.Time `json:"added,omitzero"` // released hosts drop it
}

const (
	// maxUnsent bounds the head while a broker takes no messages.
	maxUnsent = 1000
	// sendBatch is how many members are sent at once. A crash repeats at most that many.
	sendBatch = 1000
)

func (h *head) findUnsent(key string) int {
	return slices.IndexFunc(h.Unsent, func(u unsent) bool { return u.Key == key })
}

func (h *head) admits(a Addition) error {
	switch {
	case !a.byMember && h.state() != "open":
		return Refuse(ErrClosed, "cohort %s is %s, so only its members can add to it", h.ID, h.state())
	case h.Total+len(a.Messages) > MaxMembers:
		return Refuse(drivers.ErrTooLarge, "cohort %s has %d members, and can have at most %d", h.ID, h.Total, MaxMembers)
	case len(h.Unsent) >= maxUnsent:
		return fmt.Errorf("cohort %s has %d additions that its brokers have not taken yet", h.ID, len(h.Unsent))
	}
	return nil
}

// Add adds members and sends them. After an error that is Refused, none was added. After any other, all or none are
// members, and the hosts send them.
func (s *Store) Add(ctx context.Context, id string, a Addition) (Added, error) {
	h, err := s.prepare(ctx, id, a)
	if err != nil {
		return Added{}, err
	}
	return s.add(ctx, h, a)
}

func (s *Store) prepare(ctx context.Context, id string, a Addition) (*head, error) {
	since := time.Now()
	if a.byMember { // this host has read the head before the run
		since = since.Add(-maxAge)
	}
	h, err := s.head(ctx, id, since)
	if err != nil {
		return nil, err
	}
	if !a.byMember { // a cohort that has begun must be able to finish
		if err := s.o.Ready(ctx); err != nil {
			return nil, err
		}
	}
	return h, s.check(ctx, a.Messages, 0)
}

func (s *Store) add(ctx context.Context, h *head, a Addition) (Added, error) {
	own := unsent{Key: ID(a.Key), receipt: receipt{Count: len(a.Messages), Sum: checksum(a.Messages)}}
	var err error
	if own.Messages, own.Parts, err = s.blobs.put(ctx, h, a.Messages); err != nil {
		return Added{}, err
	}
	u, err := s.number(ctx, h, a, own)
	duplicate := err == nil && u.Messages != own.Messages
	if duplicate || Refused(err) || errors.Is(err, drivers.ErrQuota) {
		s.blobs.drop(ctx, h, own.Messages, own.Parts)
	}
	if err != nil {
		return Added{}, err
	}
	if u.Sum != own.Sum {
		s.o.Logger.Warn("a repeated run or request has other members than the first one; the first ones count", logkey.Cohort, h.ID)
	}
	if !duplicate {
		err = s.sendAll(ctx, h, u, a.Messages)
	} else if u.Messages != 0 {
		err = s.resume(ctx, h, u)
	}
	if err != nil { // not wrapped, so that it never counts as a refusal
		return Added{}, fmt.Errorf("cohort %s has taken the messages, and hosts go on trying to send them: %v", h.ID, err)
	}
	return Added{u.First, u.Count, duplicate}, nil
}

func checksum(ms []*Message) (sum uint32) {
	for _, m := range ms {
		sum = crc32.Update(sum, crc32.IEEETable, []byte(m.Job))
		sum = crc32.Update(sum, crc32.IEEETable, m.Payload)
	}
	return sum
}

// number counts an addition and returns it with its numbers, or returns an earlier one with the same key.
func (s *Store) number(ctx context.Context, h *head, a Addition, own unsent) (u unsent, err error) {
	_, err = s.change(ctx, h, func(h *head) (err error) {
		var found bool
		if u, found, err = s.earlier(ctx, h, own.Key); found || err != nil {
			return err
		}
		if err := h.admits(a); err != nil {
			return err
		}
		u = own
		u.First, u.Claimed = h.Total, time.Now().UTC()
		u.Added = u.Claimed
		h.Total += u.Count
		h.Unsent = append(h.Unsent, u)
		h.Sealed = h.Sealed || a.Seal
		for _, m := range a.Messages {
			if !slices.Contains(h.Queues, m.Queue) {
				h.Queues = append(h.Queues, m.Queue)
			}
		}
		return nil
	})
	return u, err
}

// earlier finds an addition by its key. It cannot miss one that h counts: the receipt is stored before the addition leaves the head.
func (s *Store) earlier(ctx context.Context, h *head, key string) (u unsent, found bool, err error) {
	if i := h.findUnsent(key); i >= 0 {
		return h.Unsent[i], true, nil
	}
	text, err := s.o.Existing.Get(ctx, h.receiptKey(key))
	if errors.Is(err, drivers.ErrNotFound) {
		return u, false, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &u.receipt)
	}
	return u, err == nil, err
}

func (h *head) receiptKey(key string) []byte { return []byte(h.life().key("added", key)) }

// resume sends the rest of an addition that another call has begun.
func (s *Store) resume(ctx context.Context, h *head, u unsent) error {
	var ms []*Message
	err := s.blobs.get(ctx, h, u.Messages, &ms)
	if err == nil {
		s.blankErased(ms, cmp.Or(u.Added, u.Claimed))
		return s.sendAll(ctx, h, u, ms)
	}
	if _, missing := s.o.Existing.Get(ctx, h.receiptKey(u.Key)); missing == nil { // that call has finished meanwhile
		return nil
	}
	return err
}

func (s *Store) sendAll(ctx context.Context, h *head, u unsent, ms []*Message) error {
	for {
		some := ms[u.Sent:min(u.Sent+sendBatch, len(ms))]
		if err := s.sendMembers(ctx, h, u.First+u.Sent, some); err != nil {
			return err
		}
		u.Sent += len(some)
		if u.Sent == len(ms) {
			return s.finish(ctx, h, u)
		}
		u.Claimed = time.Now().UTC()
		_, err := s.change(ctx, h, func(h *head) error {
			if i := h.findUnsent(u.Key); i >= 0 && h.Unsent[i].Sent < u.Sent {
				h.Unsent[i] = u
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
}

// finish replaces an addition that is sent by its receipt.
func (s *Store) finish(ctx context.Context, h *head, u unsent) error {
	text, err := json.Marshal(u.receipt)
	if err != nil {
		return err
	}
	if err := s.o.Bucket.Put(ctx, h.receiptKey(u.Key), text, h.ttl()); err != nil {
		return err
	}
	_, err = s.change(ctx, h, func(h *head) error {
		h.Unsent = slices.DeleteFunc(h.Unsent, func(other unsent) bool { return other.Key == u.Key })
		return nil
	})
	if err == nil {
		s.blobs.drop(ctx, h, u.Messages, u.Parts)
	}
	return err
}

func (s *Store) sendMembers(ctx context.Context, h *head, first int, ms []*Message) error {
	numbered := make([]*Message, len(ms))
	for i := range ms {
		m := *ms[i]
		m.ID = cmp.Or(m.ID, h.ID+"."+strconv.Itoa(first+i))
		m.Headers = m.Headers.Clone()
		Ref{life: h.life(), number: first + i}.writeTo(m.Headers)
		h.life().root(m.Headers)
		numbered[i] = &m
	}
	return s.send(ctx, numbered)
}

// send sends messages, or starts the cohorts that they wait for.
func (s *Store) send(ctx context.Context, ms []*Message) error {
	byQueue := map[string][]drivers.Message{}
	for _, m := range ms {
		var err error
		switch {
		case m.Closes != nil:
			err = s.start(ctx, m)
		case m.Erased:
			err = s.countErased(ctx, m)
		default:
			byQueue[m.Queue] = append(byQueue[m.Queue], m.Plain())
		}
		if err != nil {
			return err
		}
	}
	for queue, some := range byQueue {
		if err := s.sendTo(ctx, queue, some); err != nil {
			return fmt.Errorf("queue %s: %w", queue, err)
		}
	}
	return nil
}

// sendTo counts a member as dead if the broker refuses it in spite of the checks. Otherwise its cohort would never end.
func (s *Store) sendTo(ctx context.Context, queue string, ms []drivers.Message) error {
	sent, err := s.o.Send(ctx, queue, ms)
	if err != nil {
		return err
	}
	var refused []End
	for i, one := range sent {
		if one.Err == nil {
			continue
		}
		ref, isMember := RefOf(ms[i].Headers)
		if !isMember || !drivers.Refused(one.Err) {
			return one.Err
		}
		refused = append(refused, End{Ref: ref, State: Rejected,
			Details: s.detailsOf(queue, To(queue, ms[i]).asSent(time.Now()), "not sent: "+one.Err.Error())})
	}
	if len(refused) > 0 {
		s.o.Logger.Error("a broker has refused members, which count as dead", logkey.Cohort, refused[0].id,
			logkey.Queue, queue, logkey.Error, refused[0].Error)
	}
	return errors.Join(s.Count(ctx, refused)...)
}
