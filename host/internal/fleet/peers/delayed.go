package peers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// addDelayed adds the delayed messages that only their brokers know to a list of unfinished messages. A broker that fails
// is named in Silent, so that the list still shows what the hosts know.
func (l Lookup) addDelayed(ctx context.Context, f ledger.Filter, all *ask.Gathered[worker.Waiting]) {
	ctx, cancel := context.WithTimeout(ctx, findBudget)
	defer cancel()
	queues := slices.DeleteFunc(slices.Sorted(maps.Keys(l.Config().Queues)), func(name string) bool { return f.Queue != "" && f.Queue != name })
	pages := make([]Backlog, len(queues))
	errs := make([]error, len(queues))
	var asking sync.WaitGroup
	for i, name := range queues {
		asking.Go(func() { pages[i], errs[i] = l.delayedIn(ctx, name, f) })
	}
	asking.Wait()
	known := map[messageName][]string{}
	for _, w := range all.Items {
		known[nameOf(w)] = append(known[nameOf(w)], w.Ticket)
	}
	for i, page := range pages {
		switch {
		case errs[i] != nil:
			all.Silent = append(all.Silent, fmt.Sprintf("the broker of queue %s (%v)", queues[i], errs[i]))
		case page.Next != "" && len(page.Items) < min(f.Limit, defaultWaiting):
			all.Silent = append(all.Silent, fmt.Sprintf("the broker of queue %s about further delayed messages (one request reads "+
				"only a part of a long or large queue; to list all: %s)", queues[i],
				hint.Command("guesthand messages --delayed", queues[i])))
		}
		for _, item := range page.Items {
			if !takeKnown(known, item.Waiting) {
				all.Items = append(all.Items, item.Waiting)
			}
		}
	}
}

func (l Lookup) delayedIn(ctx context.Context, queue string, f ledger.Filter) (Backlog, error) {
	visible := func(w worker.Waiting) bool { return w.Matches(f) && len(selected([]worker.Waiting{w}, f)) > 0 }
	return l.listBacklog(ctx, BacklogQuery{Queue: queue, State: StateDelayed, Limit: f.Limit, Visible: visible}, nil)
}

type messageName struct{ queue, job, id string }

func nameOf(w worker.Waiting) messageName { return messageName{w.Queue, w.Job, w.ID} }

// takeKnown reports whether the hosts have listed a message already. known has the tickets of the listed messages, and each
// stands for one message. A ledger has no tickets, so its "" stands for any message with the id.
func takeKnown(known map[messageName][]string, w worker.Waiting) bool {
	tickets := known[nameOf(w)]
	i := slices.Index(tickets, w.Ticket)
	if i < 0 {
		i = slices.Index(tickets, "")
	}
	if i >= 0 {
		known[nameOf(w)] = slices.Delete(tickets, i, i+1)
	}
	return i >= 0
}
