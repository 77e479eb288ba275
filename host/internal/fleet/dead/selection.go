package dead

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Selection names dead letters of a queue. It has either Entries or any of the filters. With neither, it selects all.
type Selection struct {
	Queue   string   `json:"queue"`
	Entries []string `json:"entries,omitempty"`
	Cause   string   `json:"cause,omitempty"` // the id of their cause
	// Customer selects only the letters of one customer, and Job only those of one job.
	Customer string `json:"customer,omitempty"`
	Job      string `json:"job,omitempty"`
	After    string `json:"after,omitempty"` // only letters after this entry
	Limit    int    `json:"limit,omitempty"` // at most this many, the oldest first; 0: all
	// Before selects only letters that died before this time.
	Before time.Time `json:"before,omitzero"`
	// Cohort selects only the members of the cohort with this id.
	Cohort string `json:"cohort,omitempty"`
	// Tree selects only the messages of the tree with this id.
	Tree string `json:"tree,omitempty"`
	// FromStart makes a replay forget the journals of durable handlers, so that they repeat all their calls.
	FromStart bool `json:"from_start,omitempty"`
}

func (s Selection) validate() error {
	if s.Limit < 0 || s.Entries != nil && len(s.Entries) == 0 {
		return fmt.Errorf("%w: limit is negative or entries is empty; leave them out to select all", drivers.ErrInvalid)
	}
	filtered := cmp.Or(s.Cause, s.Customer, s.Job, s.Cohort, s.Tree, s.After) != "" || s.Limit != 0 || !s.Before.IsZero()
	if s.Entries != nil && filtered {
		return fmt.Errorf("%w: entries cannot be combined with cause, customer, job, cohort, tree, after, before or limit", drivers.ErrInvalid)
	}
	return nil
}

// Reach is what a token that lacks the whole queue may select.
type Reach struct {
	Token string
	Has   func(drivers.DeadLetter) bool
}

type reachKey struct{}

// Within returns a context under which a new batch gets only the letters within a reach.
func Within(ctx context.Context, r Reach) context.Context {
	return context.WithValue(ctx, reachKey{}, r)
}

func reachIn(ctx context.Context) Reach {
	if r, limited := ctx.Value(reachKey{}).(Reach); limited {
		return r
	}
	return Reach{Has: func(drivers.DeadLetter) bool { return true }}
}

// chosenLetter is a dead letter without its content.
type chosenLetter struct {
	entry  string
	replay replayKey // identifies the letter's next replay
	large  bool
}

// choose adds the selected dead letters to a batch, without their content.
func (at Site) choose(ctx context.Context, d drivers.DeadLetters, b *batch, s Selection) error {
	reach := reachIn(ctx)
	b.Token = reach.Token
	add := func(l drivers.DeadLetter) {
		b.First = cmp.Or(b.First, l.ID)
		b.letters = append(b.letters, chosenLetter{l.Entry, keyOfReplay(s.Queue, l.ID, l.Replays+1), l.Size() >= smallDead})
	}
	for _, entry := range s.Entries {
		letters, err := getEntry(ctx, d, entry)
		if err != nil {
			return err
		}
		for _, l := range letters {
			if reach.Has(l) {
				add(l)
			}
		}
	}
	if len(s.Entries) > 0 {
		return nil
	}
	groups := &causes.Groups{}
	selected := at.selects(s.Queue, Filter{Job: s.Job, Customer: s.Customer})
	err := at.Turns.read(ctx, d, s.After, func(l drivers.DeadLetter) bool {
		if !reach.Has(l) || (s.Cause != "" && !causes.Selects(s.Cause, l)) || (!s.Before.IsZero() && !l.Died.Before(s.Before)) {
			return true
		}
		if id, _ := l.Headers.Get(abi.HeaderCohort); s.Cohort != "" && id != s.Cohort {
			return true
		}
		if s.Tree != "" && tree.RootOfLetter(s.Queue, l) != s.Tree {
			return true
		}
		groups.Add(l)
		if selected(l) {
			add(l)
		}
		return s.Limit == 0 || len(b.letters) < s.Limit
	})
	if err != nil {
		return err
	}
	b.Job = s.Job
	list := groups.List()
	if s.Cause != "" && len(list) > 0 {
		b.Job = list[0].Job
		b.Text = list[0].Text
	}
	if b.Verb != Replay {
		return nil
	}
	if len(list) == 1 && s.Cause != "" { // some of a family's letters can be grouped under another id than all of them
		list[0].Family = cmp.Or(list[0].Family, list[0].ID)
		list[0].ID = s.Cause
	}
	err = at.addOrigins(ctx, list)
	for _, c := range list[:min(len(list), ShownCauses)] {
		if c.ID != "" {
			b.origins = append(b.origins, ledger.Origin{Cause: c.ID, Began: c.First, Digest: c.Digest, Replayed: time.Now()})
		}
	}
	return err
}

// fromStart replays dead letters without their journals.
type fromStart struct {
	drivers.DeadLetters
	queue string
	store *journal.Store
}

// ReplayDead implements drivers.DeadLetters.
func (f fromStart) ReplayDead(ctx context.Context, entry string) error {
	letters, err := f.GetDead(ctx, entry)
	if err != nil {
		return err
	}
	for _, l := range letters {
		if err := f.store.Abandon(ctx, f.queue, l); err != nil {
			return fmt.Errorf("forget the journal of %s: %w", l.ID, err)
		}
	}
	return f.DeadLetters.ReplayDead(ctx, entry)
}
