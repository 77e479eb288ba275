package fleet_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// In TestGuarantees, many changes share an id, and each send is asked for its result at the end of its round.

func (w *modelWorld) changeIn(m drivers.Message) (*modelKey, *modelChange) {
	var named struct{ Key, Version int }
	if err := json.Unmarshal(m.Payload, &named); err != nil {
		w.t.Fatalf("the payload %q: %v", m.Payload, err)
	}
	return w.keys[named.Key], w.keys[named.Key].changes[named.Version]
}

// sendForResults sends messages, and notes their tickets.
func (w *modelWorld) sendForResults(s *sitetest.Site, ms []drivers.Message) {
	sent, err := s.Client().Send(w.t.Context(), "q", ms)
	if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
		w.t.Fatal(err)
	}
	for i, m := range ms {
		if k, c := w.changeIn(m); !k.relayed {
			c.tickets = append(c.tickets, sent[i].Ticket)
		}
	}
}

// readResults moves the results of this round's sends into the model. It asks the hosts in turn.
func (w *modelWorld) readResults() {
	for _, k := range w.keys {
		for _, c := range k.changes {
			for _, ticket := range c.tickets {
				ctx, cancel := context.WithTimeout(w.t.Context(), sitetest.Patience)
				s := w.sites[w.counts["results"]%len(w.sites)]
				end, err := s.Client().Await(ctx, host.Ref{Queue: "q", Job: c.job, ID: c.ID, Ticket: ticket})
				cancel()
				if err != nil {
					w.t.Fatalf("the result of version %d of key %d of %s: %v, after: %v", c.version, k.number, k.handler(), err, k.history)
				}
				c.ends = append(c.ends, *end)
				w.counts["results"]++
			}
		}
	}
}

// modelOpeners is how many equal messages open a cohort in each round.
const modelOpeners = 3

func (w *modelWorld) sendOpeners() {
	w.sites[0].SendAll("q", slices.Repeat([]drivers.Message{{ID: "opener", Job: "opener"}}, modelOpeners))
	w.counts["openers"] += modelOpeners
}

// checkOpeners checks that each of them has had a cohort of its own, although all have the same id and payload.
func (w *modelWorld) checkOpeners() {
	want := fmt.Sprint(w.counts["openers"])
	hosttest.Eventually(w.t, 3*sitetest.Patience, want+" cohorts of openers", func() bool {
		return w.db.Query("SELECT count(DISTINCT cohort)::text FROM opened") == want
	})
}
