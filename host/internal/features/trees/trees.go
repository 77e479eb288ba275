// Package trees is the feature that shows and cancels everything that follows from a message. Package tree has the mark by which
// such messages are known.
//
// No store has a tree. find.go collects its runs and its held messages from all hosts and from the history, and shape.go puts them
// together. cancelled.go has the list of cancelled trees, which each host compares with each message.
package trees

import (
	"context"
	"errors"
	"net/http"

	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/features/history"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// ErrAmbiguous means that messages of several trees have an id.
var ErrAmbiguous = errors.New("the id fits several trees")

// ErrEnded means that a tree is known to have nothing left to cancel.
var ErrEnded = errors.New("the tree has ended")

// Feature describes the trees.
var Feature = feature.Feature{Routes: routes, Stores: stores, Open: open, Errors: []api.Error{
	{Err: ErrAmbiguous, Code: "ambiguous", Status: http.StatusConflict},
	{Err: ErrEnded, Code: "ended", Status: http.StatusConflict},
}}

// Service has the operations on trees. Trees and the API's client implement it.
type Service interface {
	Tree(ctx context.Context, q Query) (Tree, error)
	CancelTree(ctx context.Context, q Query) (Cancelled, error)
}

// Query names a tree by the id of one of its messages, or by its mark.
type Query struct {
	ID string
	// Queue and Job may be "". With a Ticket, they are required, and the message must be the first of its tree.
	Queue, Job, Ticket string
	// Of is the message whose follow-up messages the Tree lists, if ID is a mark.
	Of string
	// Caller sees and cancels only the messages within its limit. The API's client ignores it.
	Caller api.Caller
}

// Trees implements Service.
type Trees struct {
	site      *feature.Site
	history   *history.History
	cohorts   *cohorts.Cohorts
	cancelled *cancelled
	staying   staying
}

// entry is what a host announces.
type entry struct {
	Trees bool `json:"trees"`
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	t := &Trees{site: s, history: feature.Of[history.History](s.Parts), cohorts: feature.Of[cohorts.Cohorts](s.Parts), cancelled: newCancelled(s)}
	// It comes after the cohorts, because a member that was counted before must end in the same way again.
	return feature.Part{Value: t, Stages: []stage.Stage{{Place: stage.BeforeCommit, Arrive: t.cancelled.arrive}}, Entry: entry{Trees: true},
		Answer: feature.Answers(t.answer)}, nil
}

// question asks the hosts for the runs and the held messages of a Tree, or to read which trees are cancelled and to stop their messages.
type question struct {
	Tree               *selection `json:"tree,omitempty"`
	ReadCancelledTrees bool       `json:"read_cancelled_trees,omitempty"`
}

// selection has the messages of the tree with a mark, or else those with an id. Queue is only for an id, and may be "".
type selection struct {
	Mark  string `json:"mark,omitempty"`
	ID    string `json:"id,omitempty"`
	Queue string `json:"queue,omitempty"`
}

func (t *Trees) answer(ctx context.Context, q question) (any, error) {
	switch {
	case q.Tree != nil:
		return t.own(ctx, *q.Tree)
	case q.ReadCancelledTrees:
		return []any{}, t.cancelled.refresh(ctx)
	}
	return nil, nil
}
