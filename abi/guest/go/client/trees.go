package client

import (
	"context"
	"net/http"
)

// Tree is the state of everything that follows from a message.
type Tree struct {
	// State is failed as soon as a message is dead or rejected. Otherwise it is running, cancelled, succeeded or unknown.
	State string
	Ended bool // no message waits or runs

	Total, Waiting, Running, Succeeded, Dead, Rejected, Cancelled, Merged int
	// Unknown counts the messages that have ended without a record. Reason is then erased or gone.
	Unknown int
	Reason  string

	// Failures are up to 100 messages: the dead and rejected ones, and then the ones that wait for a retry.
	Failures []TreeFailure
	// Silent names the hosts that did not answer, and Missing has other reasons why the counts may be wrong.
	Silent, Missing []string
}

// TreeFailure is a message of a tree whose last run has failed.
type TreeFailure struct {
	Queue, Job, ID string
	State          string // dead, rejected, waiting or running
	Error          string
}

func (t *Tree) complete() bool { return t.State != "" }

// Tree returns the state of a message's tree now. The error is ErrConflict if s has no ticket, and several trees have its id.
func (c *Client) Tree(ctx context.Context, s Sent) (t Tree, err error) {
	query, err := s.query()
	if err == nil {
		err = c.call(ctx, request{method: http.MethodGet, path: "/v1/tree?" + query}, &t)
	}
	return t, err
}

type cancelledTree struct {
	Tree string `json:"tree"`
}

func (a *cancelledTree) complete() bool { return a.Tree != "" }

// CancelTree stops all messages of a message's tree, also the ones that are sent later.
func (c *Client) CancelTree(ctx context.Context, s Sent) error {
	query, err := s.query()
	if err != nil {
		return err
	}
	return c.call(ctx, request{method: http.MethodPost, path: "/v1/tree/cancel?" + query}, &cancelledTree{})
}
