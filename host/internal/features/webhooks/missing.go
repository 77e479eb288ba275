package webhooks

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
)

// This file finds out whether the repeat of a refused event has arrived. Each host knows its own latest arrivals, and answers the
// others. For events with an id, the store also knows of earlier arrivals, and of those at hosts that are older or have stopped.

const (
	// missingFor is how long `status` shows a refused event. A provider may never repeat it, so a person must hear of it.
	missingFor = 24 * time.Hour
	// maxMissing is how many events a host follows for each webhook and reason. Further ones count as missing for missingFor.
	maxMissing = 4096
	// While events are missing, a host asks the others for up to maxAsked of them every askEvery, and the store for up to maxRecalled.
	askEvery              = 10 * time.Second
	maxAsked, maxRecalled = 2 * maxMissing, 128
)

// identity tells the requests for one event from others.
type identity struct {
	key   string // of the event's id; "" if it has none, or if its body was not read
	body  mark
	began time.Time // when the request had arrived
}

// mark returns what a repeat has in common with a request.
func (id identity) mark(h *hook) mark {
	if id.key == "" {
		return id.body
	}
	return markOf(h, id.key)
}

// missingEvent is an event that was refused, and has not arrived since.
type missingEvent struct {
	identity
	tally
}

// miss adds a refused request to an incident. The caller holds w.mu.
func (i *incident) miss(h *hook, id identity, now time.Time) {
	m := id.mark(h)
	e, known := i.missing[m]
	if !known && len(i.missing) == maxMissing {
		i.others.add(now)
		return
	}
	e.identity = id
	e.add(now)
	i.missing[m] = e
}

// arrive notes a request whose message the broker has.
func (w *Webhooks) arrive(h *hook, id identity) {
	now := time.Now()
	for _, m := range []mark{id.body, id.mark(h)} {
		w.arrivals.set(m, now)
	}
}

// dropArrived forgets the events of an incident that are too old, or that have arrived here. An earlier arrival does not count,
// because two events without an id can have the same body. The caller holds w.mu.
func (w *Webhooks) dropArrived(i *incident) {
	maps.DeleteFunc(i.missing, func(m mark, e missingEvent) bool {
		at, arrived := w.arrivals.get(m)
		return (arrived && !at.Before(e.began)) || time.Since(e.last) > missingFor
	})
}

// entry tells the other hosts that this one answers a question.
type entry struct {
	Arrivals bool `json:"webhook_arrivals,omitempty"`
}

// question asks the hosts which of some events have arrived.
type question struct {
	Marks []mark `json:"webhook_arrivals"`
}

// arrived is an item of the answer. It has an age, because the hosts' clocks may differ.
type arrived struct {
	Mark mark          `json:"mark"`
	Age  time.Duration `json:"age"`
}

func (w *Webhooks) answer(_ context.Context, q question) (any, error) {
	if q.Marks == nil {
		return nil, nil
	}
	all := []arrived{}
	for _, m := range q.Marks {
		if at, known := w.arrivals.get(m); known {
			all = append(all, arrived{m, time.Since(at)})
		}
	}
	return all, nil
}

// followMissing looks for repeats until ctx ends. It costs nothing while no event is missing.
func (w *Webhooks) followMissing(ctx context.Context) {
	for {
		select {
		case <-w.missed:
		case <-ctx.Done():
			return
		}
		for all := w.someMissing(); len(all) > 0; all = w.someMissing() {
			next := time.Now().Add(askEvery)
			w.lookFor(ctx, all)
			if !clock.Sleep(ctx, time.Until(next)) {
				return
			}
		}
	}
}

// wanted is a missing event with the place where it is listed.
type wanted struct {
	identity
	hook *hook
	in   *incident
}

// someMissing returns up to maxAsked missing events. The order of a map differs each time, so each event gets its turn.
func (w *Webhooks) someMissing() (all []wanted) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for key, i := range w.incidents {
		w.dropArrived(i)
		h := hooksOf(w.site.Config())[key.hook]
		for _, e := range i.missing {
			if h != nil && len(all) < maxAsked {
				all = append(all, wanted{e.identity, h, i})
			}
		}
	}
	return all
}

func (w *Webhooks) lookFor(ctx context.Context, all []wanted) {
	ctx, cancel := context.WithTimeout(ctx, askEvery)
	defer cancel()
	elsewhere, recalled := w.askOthers(ctx, all), 0
	for _, e := range all {
		m := e.mark(e.hook)
		found := elsewhere[m].After(e.began)
		if !found && e.key != "" && recalled < maxRecalled {
			recalled++
			found = w.events.recall(ctx, e.hook, e.key, false).ID != ""
		}
		w.mu.Lock()
		if found && e.in.missing[m].began.Equal(e.began) { // else it was refused again meanwhile
			delete(e.in.missing, m)
		}
		w.mu.Unlock()
	}
}

// askOthers returns when events have last arrived at other hosts. It does not ask beside older hosts, which would log each question.
func (w *Webhooks) askOthers(ctx context.Context, all []wanted) map[mark]time.Time {
	fleets := ask.Peers{Config: w.site.Config, Fleets: maps.Clone(w.site.Peers.Fleets)}
	for broker, f := range fleets.Fleets {
		isOurs := slices.ContainsFunc(all, func(e wanted) bool { return fleets.Applies(broker, e.hook.Queue) })
		if b := w.site.Config().Brokers[broker]; !isOurs || b.Alone() || b.NeedsStore() {
			delete(fleets.Fleets, broker)
		} else if entries, err := feature.Entries[entry](ctx, f); err != nil || slices.Contains(entries, entry{}) {
			delete(fleets.Fleets, broker) // a store that is away is a problem of its own
		}
	}
	var q question
	for _, e := range all {
		q.Marks = append(q.Marks, e.mark(e.hook))
	}
	answers, err := ask.Gather[arrived](ctx, fleets, q)
	if err != nil {
		w.events.warn("could not ask the other hosts for the repeats of refused events", err)
	}
	times := map[mark]time.Time{}
	for _, a := range answers.Items {
		times[a.Mark] = clock.Later(times[a.Mark], time.Now().Add(-a.Age))
	}
	return times
}
