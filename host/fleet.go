package host

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
)

type (
	// HostStatus is one line of `guesthand hosts`. Its fields are those of /v1/hosts in docs/reference/api.md.
	HostStatus = peers.HostStatus
	// HostQueue is what a host has run of a Queue since its start: the runs that are Running, and the totals of its Jobs.
	HostQueue = peers.HostQueue
)

// sharedChanged is called for each new state.
func (h *Host) sharedChanged(broker string, s peers.State) {
	h.followers[broker].Changed(s)
	if err := h.ops.SharePauses(broker, s.Pauses); err != nil {
		h.log.Error("cannot apply the pauses", logkey.Error, err)
	}
}

// answer answers another host.
func (h *Host) answer(ctx context.Context, text json.RawMessage) (any, error) {
	q := ask.Question{Text: text}
	if err := json.Unmarshal(text, &q); err != nil {
		return nil, err
	}
	switch {
	case q.Problems:
		return h.status.FullReport(ctx), nil
	case q.History != nil:
		own, err := h.ops.Lookup().OwnHistory(ctx, *q.History)
		return []peers.OwnHistory{own}, err
	case q.Calls != nil:
		return h.ops.OwnCalls(ctx, *q.Calls, h.ops.Worker.Holds(q.Calls.Queue, q.Calls.ID))
	case q.Batches:
		return h.ops.Batches.List(), nil
	case q.StopBatch != "":
		return []bool{h.ops.Batches.Stop(q.StopBatch)}, nil
	case q.Replayed != nil:
		return []dead.ReplayNews{h.replayed.After(q.Replayed)}, nil
	case q.Acknowledged != nil:
		h.status.KeepAcknowledged(q.Acknowledged)
		return []any{}, nil
	case q.Origins != nil:
		h.ops.DeadSite().KeepOrigins(q.Origins)
		return []any{}, nil
	case q.ReadLists:
		return []any{}, h.ops.Lists.Refresh(ctx)
	case q.Report:
		return h.status.Report(), nil
	case q.Runs != nil, q.Waiting != nil, q.Last != nil:
		return h.ops.Lookup().Answer(ctx, q)
	}
	if answer, err := h.Features().Answer(ctx, &q); answer != nil || err != nil {
		return answer, err
	}
	return nil, fmt.Errorf("this version does not know the question %s", text)
}
