package cohort

import (
	"context"
	"errors"
	"slices"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
)

// Member describes a member. Before its first end, only its number is known.
type Member struct {
	Number int    `json:"number"`
	State  string `json:"state"`
	ID     string `json:"id,omitempty"`
	Queue  string `json:"queue,omitempty"`
	Job    string `json:"job,omitempty"`
	// Its result is in Result if it is UTF-8, and otherwise in Binary.
	Result   string `json:"result,omitempty"`
	Binary   []byte `json:"result_base64,omitempty"`
	TooLarge bool   `json:"too_large,omitempty"` // the result is not kept, because it was over MaxResult
	Error    string `json:"error,omitempty"`
	Summary  string `json:"summary,omitempty"` // an Error of several lines in one line; only the API sets it
	Reason   string `json:"reason,omitempty"`  // "erased" or "gone" if only the number and the state are left
}

// Filter selects members.
type Filter struct {
	State string // "": all
	From  int    // the lowest number
	Limit int    // 0: the most, which is 1,000
}

// Members is a part of a list of members.
type Members struct {
	Items []Member `json:"items"`
	Next  int      `json:"next,omitempty"` // the From of the next part; 0 after the last
}

// A part of a list ends after so many members, or when their details have so many bytes.
const (
	maxItems  = 1000
	fullItems = 512 << 10
	// maxBlobs is how many blobs a call holds at a time.
	maxBlobs = 4 * atOnce
)

// States lists the possible states of a member.
var States = []string{"waiting", "succeeded", "dead", "cancelled"}

func (f Filter) check() error {
	if f.From < 0 || f.State != "" && !slices.Contains(States, f.State) {
		return Refuse(drivers.ErrInvalid, "members are numbered from 0, and their state is waiting, succeeded, dead or cancelled")
	}
	return nil
}

// PartOf is Store.Members for members that are in memory.
func PartOf(all []Member, f Filter) (Members, error) {
	part, size := Members{Items: []Member{}}, 0
	for _, m := range all {
		if m.Number < f.From || f.State != "" && m.State != f.State {
			continue
		}
		if len(part.Items) == maxItems || size >= fullItems {
			part.Next = m.Number
			break
		}
		part.Items = append(part.Items, m)
		size += len(m.Result) + len(m.Binary) + len(m.Error)
	}
	return part, f.check()
}

// Members lists members in the order in which they were added.
func (s *Store) Members(ctx context.Context, id string, f Filter) (Members, error) {
	if err := f.check(); err != nil {
		return Members{}, err
	}
	if f.Limit <= 0 || f.Limit > maxItems {
		f.Limit = maxItems
	}
	h, err := s.head(ctx, id, time.Now())
	if err != nil {
		return Members{}, err
	}
	list, blobs, err := s.choose(ctx, h, f)
	if err != nil {
		return Members{}, err
	}
	read, size := map[blob]map[int]Details{}, 0
	for i, b := range blobs {
		m := &list.Items[i]
		if size >= fullItems {
			return Members{list.Items[:i], m.Number}, nil
		}
		if b != 0 && read[b] == nil {
			if err := s.blobs.readAhead(ctx, h, blobs[i:], read); err != nil {
				return Members{}, err
			}
		}
		d := read[b][m.Number]
		m.describe(d)
		if b != 0 && len(read[b]) == 0 { // a restore came between the writes of the details and of the page
			m.Reason, m.Error = "gone", "the store has lost the details of this member"
		}
		size += d.size()
	}
	return list, nil
}

func (m *Member) describe(d Details) {
	m.ID, m.Queue, m.Job = d.ID, d.Queue, d.Job
	m.Error, m.TooLarge = d.Error, d.TooLarge
	if d.Erased {
		m.Reason = ReasonErased
	}
	if utf8.Valid(d.Result) {
		m.Result = string(d.Result)
	} else {
		m.Binary = d.Result
	}
}

// choose returns the selected members without details, and where those are.
func (s *Store) choose(ctx context.Context, h *head, f Filter) (list Members, blobs []blob, err error) {
	list.Items = []Member{}
	for index := f.From / pageSize; index*pageSize < h.Total; index++ {
		if !h.mayHave(index, f.State) {
			continue
		}
		p, err := s.pages.read(ctx, pageName{h.life(), index}, time.Now())
		if err != nil {
			return list, nil, err
		}
		for n := max(f.From, index*pageSize); n < min(h.Total, (index+1)*pageSize); n++ {
			e := p.entries[n%pageSize]
			if f.State != "" && f.State != e.state.String() {
				continue
			}
			if len(blobs) == f.Limit {
				list.Next = n
				return list, blobs, nil
			}
			list.Items = append(list.Items, Member{Number: n, State: e.state.String()})
			blobs = append(blobs, e.details)
		}
	}
	return list, blobs, nil
}

// mayHave reports whether a page may have members in a state.
func (h *head) mayHave(index int, state string) bool {
	var n sums
	if index < len(h.Pages) {
		n = h.Pages[index]
	}
	switch state {
	case "succeeded":
		return n.succeeded > 0
	case "dead":
		return n.dead > 0
	case "cancelled":
		return n.cancelled > 0
	case "waiting":
		return n.succeeded+n.dead+n.cancelled < pageSize
	}
	return true
}

// readAhead adds the next few blobs to read, and an empty map for a missing one. Slow members end one by one, so each may have its own.
func (bs *blobStore) readAhead(ctx context.Context, h *head, blobs []blob, read map[blob]map[int]Details) error {
	if len(read) >= maxBlobs {
		clear(read)
	}
	var next []blob
	for _, b := range blobs {
		if len(next) < atOnce && b != 0 && read[b] == nil && !slices.Contains(next, b) {
			next = append(next, b)
		}
	}
	found := make([]map[int]Details, len(next))
	var reading errgroup.Group
	for i, b := range next {
		reading.Go(func() (err error) {
			if found[i], err = bs.details(ctx, h, b); errors.Is(err, errNoBlob) {
				found[i], err = map[int]Details{}, nil
			}
			return err
		})
	}
	if err := reading.Wait(); err != nil {
		return err
	}
	for i, b := range next {
		read[b] = found[i]
	}
	return nil
}
