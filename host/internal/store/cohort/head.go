package cohort

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"time"
)

// Counts says how far the members of a cohort are. Running ones count as waiting.
type Counts struct {
	Total     int `json:"total"`
	Waiting   int `json:"waiting"`
	Succeeded int `json:"succeeded"`
	Dead      int `json:"dead"`
	Cancelled int `json:"cancelled"`
}

// Summary is the content of the closing message.
type Summary struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// State is open, sealed or cancelling, and after the end done, cancelled or expired.
	State string `json:"state"`
	Counts
}

// Status describes a cohort. Its counts also follow what happens after the end, such as a replay.
type Status struct {
	Summary
	Queue     string    `json:"queue"`
	Then      string    `json:"then"` // the job of the closing message, or ""
	Hold      bool      `json:"hold"`
	Queues    []string  `json:"queues"` // of its members
	Opened    time.Time `json:"opened"`
	Deadline  time.Time `json:"deadline"`
	Ended     time.Time `json:"ended,omitzero"`
	ClosingID string    `json:"closing_id,omitempty"` // set when the cohort has ended
	// Reason is "erased" if the closing message is gone with its customer.
	Reason string `json:"reason,omitempty"`
}

// head is the stored state of a cohort.
type head struct {
	ID       string    `json:"id"`
	Name     string    `json:"name,omitempty"`
	Queue    string    `json:"queue"`
	Then     string    `json:"then,omitempty"`
	Closing  blob      `json:"closing,omitempty"` // a Message
	Hold     bool      `json:"hold,omitempty"`
	Opened   time.Time `json:"opened"`
	Deadline time.Time `json:"deadline"`

	Total     int       `json:"total"`
	Queues    []string  `json:"queues,omitempty"`
	Pages     pageSums  `json:"pages,omitempty"`
	Unsent    []unsent  `json:"unsent,omitempty"`
	Sealed    bool      `json:"sealed,omitempty"`
	Cancelled time.Time `json:"cancelled,omitzero"`
	End       *ending   `json:"end,omitempty"`

	// Released hosts drop these fields when they rewrite the head.
	Busy    time.Time `json:"busy,omitzero"`     // when a host last had a member, after the cancellation
	Shed    bool      `json:"shed,omitempty"`    // an older host has given up the results in a full store; only such hosts read it
	Deleted bool      `json:"deleted,omitempty"` // the head is only a mark, so that cancelled members do not run
	Erased  bool      `json:"erased,omitempty"`  // the customer of the closing message
}

func headKey(id string) string { return id + "-head" }

func (h *head) life() life { return life{h.ID, h.Opened.UnixMilli()} }

func (h *head) has(r Ref) bool { return h.life() == r.life && r.number < h.Total }

// ttl makes all values of a cohort expire together.
func (h *head) ttl() time.Duration { return max(time.Second, time.Until(h.Deadline.Add(keep))) }

// take notes the sums of a page, unless the head has later ones.
func (h *head) take(index int, s sums) {
	for len(h.Pages) <= index {
		h.Pages = append(h.Pages, sums{})
	}
	if s.revision > h.Pages[index].revision {
		h.Pages[index] = s
	}
}

func (h *head) listed() listed { return listed{h.ID, h.Opened.UnixMilli(), h.Deadline.UnixMilli()} }

func (h *head) counts() (n Counts, letters int) {
	for _, s := range h.Pages {
		n.Succeeded += s.succeeded
		n.Cancelled += s.cancelled
		n.Dead += s.dead
		letters += s.letters
	}
	n.Total = h.Total
	n.Waiting = n.Total - n.Succeeded - n.Cancelled - n.Dead
	return n, letters
}

func (h *head) state() string {
	switch {
	case h.End != nil:
		return h.End.State
	case !h.Cancelled.IsZero():
		return "cancelling"
	case h.Sealed:
		return "sealed"
	}
	return "open"
}

func (h *head) status() Status {
	n, _ := h.counts()
	s := Status{Summary: Summary{h.ID, h.Name, h.state(), n}, Queue: h.Queue, Then: h.Then, Hold: h.Hold,
		Queues: append([]string{}, h.Queues...), Opened: h.Opened, Deadline: h.Deadline}
	if h.Erased {
		s.Reason = ReasonErased
	}
	if h.End != nil {
		s.Ended = h.End.At
		if h.Then != "" {
			s.ClosingID = h.closingID()
		}
	}
	return s
}

// head returns a head as it was at some time after since.
func (s *Store) head(ctx context.Context, id string, since time.Time) (*head, error) {
	h, err := s.headOrMark(ctx, id, since)
	if err == nil && h.Deleted {
		return nil, Unknown(id)
	}
	return h, err
}

// headOrMark is head, but also returns what is left of a deleted cohort.
func (s *Store) headOrMark(ctx context.Context, id string, since time.Time) (*head, error) {
	if !ValidID(id) {
		return nil, Unknown(id)
	}
	h, err := s.heads.read(ctx, id, since)
	if err != nil {
		return nil, err
	}
	if h.ID == "" {
		return nil, Unknown(id)
	}
	if !s.active.Load() && !h.finished() {
		s.active.Store(true)
	}
	return h, nil
}

// Get describes a cohort.
func (s *Store) Get(ctx context.Context, id string) (Status, error) {
	h, err := s.head(ctx, id, time.Now())
	if err != nil {
		return Status{}, err
	}
	return h.status(), nil
}

// pageSums is stored as varints in base64, because each batch of members rewrites it.
type pageSums []sums

// MarshalText implements encoding.TextMarshaler.
func (all pageSums) MarshalText() ([]byte, error) {
	text := make([]byte, 0, 8*len(all))
	for _, s := range all {
		for _, v := range [...]int{s.revision, s.succeeded, s.cancelled, s.dead, s.letters} {
			text = binary.AppendUvarint(text, uint64(v))
		}
	}
	return base64.StdEncoding.AppendEncode(nil, text), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (all *pageSums) UnmarshalText(text []byte) error {
	var r varints
	r.text, r.err = base64.StdEncoding.AppendDecode(nil, text)
	for r.err == nil && len(r.text) > 0 {
		*all = append(*all, sums{int(r.next()), int(r.next()), int(r.next()), int(r.next()), int(r.next())})
	}
	return r.err
}
