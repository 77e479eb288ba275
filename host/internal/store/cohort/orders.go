package cohort

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// A run asks for cohorts in the headers of its follow-up messages. So records, journals and the inbox of a database keep
// them like any other.

// headerOpens marks a follow-up message as the closing message of a new cohort. It has a Plan without members, and
// never reaches a broker.
const headerOpens = "Guesthand-Cohort-Opens"

// Plan is a cohort that a run opens.
type Plan struct {
	ID string `json:"id"`
	Settings
	Members []*Message `json:"members,omitempty"`
}

// MarkClosing makes a follow-up message the closing message of a new cohort.
func MarkClosing(m *drivers.Message, id string, c Settings) error {
	text, err := json.Marshal(Plan{ID: id, Settings: c})
	if err != nil {
		return err
	}
	m.Headers = m.Headers.Clone()
	m.Headers.Set(headerOpens, string(text))
	return nil
}

// Opens reports whether a follow-up message is the closing message of a new cohort.
func Opens(h drivers.Header) bool { return len(h[headerOpens]) > 0 }

// DelayIfClosing makes the delay of a follow-up message count from the end of the cohort that it opens, if it opens one.
func DelayIfClosing(h drivers.Header, delay time.Duration) {
	if Opens(h) {
		h.Set(abi.HeaderCohortDelay, strconv.FormatInt(delay.Milliseconds(), 10))
	}
}

// Concerns reports whether a follow-up message opens or joins a cohort.
func Concerns(h drivers.Header) bool { return Opens(h) || len(h[abi.HeaderCohort]) > 0 }

// Sender is a run with follow-up messages.
type Sender struct {
	Key     string         // the same if the run is repeated
	Mark    string         // tells its message from a second send with the same Key
	Queue   string         // of its own message
	Headers drivers.Header // of its own message
	Failed  bool           // the next run gets the same ids for its cohorts, so those of this one need others

	MayRepeatReleased bool // see the function of this name
}

// Order is a run's request to one cohort: to start it, or to add to it.
type Order struct {
	// Queue is a queue whose store has the cohort.
	Queue string
	id    string // "" for a new cohort; its closing message is then the only message
	add   Addition

	releasedKey string // the key that a released host may have used for the addition; "" if none has
}

// Opens returns the ids of the order's new cohorts, without those inside them.
func (o *Order) Opens() (ids []string) {
	for _, m := range o.add.Messages {
		if m.Closes != nil {
			ids = append(ids, m.Closes.ID)
		}
	}
	return ids
}

// Orders sorts the follow-up messages that concern cohorts.
func Orders(from Sender, ms []*Message) ([]*Order, error) {
	self, isMember := RefOf(from.Headers)
	var orders []*Order
	members := map[string]*[]*Message{} // by cohort
	for _, original := range ms {
		m := *original
		m.Headers = m.Headers.Clone()
		joins, _ := m.Headers.Get(abi.HeaderCohort)
		m.Headers.Del(abi.HeaderCohort)
		if joins == "" || members[joins] == nil {
			o := &Order{Queue: m.Queue, id: joins, add: Addition{Key: from.Key + from.Mark}}
			if isMember && self.id == joins { // its place tells it from all others
				o.Queue, o.add.Key, o.add.byMember = from.Queue, from.Key, true
			} else if from.MayRepeatReleased {
				o.releasedKey = from.Key
			}
			orders = append(orders, o)
			members[joins] = &o.add.Messages
		}
		*members[joins] = append(*members[joins], &m)
		if !Opens(m.Headers) {
			continue
		}
		if err := json.Unmarshal([]byte(m.Headers[headerOpens][0]), &m.Closes); err != nil {
			return nil, Refuse(drivers.ErrInvalid, "header %s: %v", headerOpens, err)
		}
		m.Headers.Del(headerOpens)
		members[m.Closes.ID] = &m.Closes.Members
		if from.Failed {
			m.Closes.ID = ID(m.Closes.ID, from.Key)
		}
	}
	return orders, nil
}

// Check refuses an order that Carry would refuse now. It changes nothing.
func (s *Store) Check(ctx context.Context, o *Order) error {
	h, err := s.prepareOrder(ctx, o)
	if err != nil || h == nil || h.admits(o.add) == nil {
		return err
	}
	if _, found, err := s.earlier(ctx, h, ID(o.add.Key)); found || err != nil {
		return err
	}
	return h.admits(o.add)
}

// Carry carries out an order. Repeating it changes nothing.
func (s *Store) Carry(ctx context.Context, o *Order) error {
	h, err := s.prepareOrder(ctx, o)
	if err != nil {
		return err
	}
	if h == nil {
		return s.send(ctx, o.add.Messages)
	}
	_, err = s.add(ctx, h, o.add)
	return err
}

// prepareOrder returns the cohort that the order's messages join, or nil if they join none.
func (s *Store) prepareOrder(ctx context.Context, o *Order) (*head, error) {
	if o.id == "" {
		if err := s.o.Ready(ctx); err != nil {
			return nil, err
		}
		return nil, s.check(ctx, o.add.Messages, 0)
	}
	h, err := s.prepare(ctx, o.id, o.add)
	if o.add.byMember && errors.Is(err, drivers.ErrNotFound) { // a dead letter can outlive its cohort, and its work must still be done
		return nil, s.check(ctx, o.add.Messages, 0)
	}
	if err != nil {
		return nil, err
	}
	return h, s.useReleasedKey(ctx, h, o)
}

// start opens, fills and seals the cohort that a message closes.
func (s *Store) start(ctx context.Context, closing *Message) error {
	p := closing.Closes
	h, err := s.open(ctx, p.ID, p.Settings, *closing)
	if err != nil {
		return err
	}
	// After a crash, the cohort may have expired before this step, and only a member may add to a cohort that is not open.
	_, err = s.add(ctx, h, Addition{Key: p.ID, Messages: p.Members, Seal: true, byMember: true})
	return err
}
