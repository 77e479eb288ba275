// Package ask asks the other hosts a question, at all brokers at once, and collects their answers.
package ask

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// Peers are the other hosts at all brokers.
type Peers struct {
	Config func() *config.Config
	Fleets map[string]*membership.Fleet // by broker
}

// Of returns the hosts that share a queue.
func (p Peers) Of(queue string) *membership.Fleet { return p.Fleets[p.Config().BucketBroker(queue)] }

// Alone reports whether no other host can read the queue.
func (p Peers) Alone(queue string) bool {
	return p.Config().Brokers[p.Config().BucketBroker(queue)].Alone()
}

// Applies reports whether this host has the queue, and shares it with the hosts at this broker.
func (p Peers) Applies(broker, queue string) bool {
	c := p.Config()
	_, ours := c.Queues[queue]
	return ours && c.BucketBroker(queue) == broker
}

// Ask asks all other hosts a Question, or a feature's question. errs has an error for each broker whose hosts could not be asked.
func (p Peers) Ask(ctx context.Context, q any) (answers []membership.Answer, errs []error) {
	var asking sync.WaitGroup
	var mu sync.Mutex
	if own, ok := q.(Question); ok {
		own.Now = time.Now()
		q = own
	}
	for broker, f := range p.Fleets {
		if b := p.Config().Brokers[broker]; b.Alone() || b.NeedsStore() {
			continue
		}
		asking.Go(func() {
			some, err := f.Ask(ctx, q)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, fmt.Errorf("the hosts at broker %s: %w", broker, err))
			}
			answers = append(answers, some...)
		})
	}
	asking.Wait()
	// With several brokers, a host may have answered at each of them.
	byID := map[string]membership.Answer{}
	for _, a := range answers {
		if old, twice := byID[a.ID]; !twice || old.Value == nil {
			byID[a.ID] = a
		}
	}
	return slices.Collect(maps.Values(byID)), errs
}

// Unasked describes the errors of Ask. It leaves out the brokers that have no way to ask.
func Unasked(errs []error) (brokers []string) {
	for _, err := range errs {
		if !errors.Is(err, drivers.ErrUnsupported) {
			brokers = append(brokers, err.Error())
		}
	}
	return brokers
}

// Gathered is what all hosts together answered.
type Gathered[T any] struct {
	Items []T `json:"items"`
	// Silent names the hosts that did not answer, and brokers whose hosts could not be asked. Their part of the answer is missing.
	Silent []string `json:"silent,omitempty"`
	// Missing has a sentence for each other reason why runs may be missing, such as a host that is gone.
	Missing []string `json:"missing,omitempty"`
}

// Gather asks all other hosts a question whose answer is a list.
func Gather[T any](ctx context.Context, p Peers, q any) (Gathered[T], error) {
	all, _, err := GatherFrom[T](ctx, p, q)
	return all, err
}

// GatherFrom is Gather, and also returns the ids of the processes that it has asked.
func GatherFrom[T any](ctx context.Context, p Peers, q any) (all Gathered[T], asked []string, err error) {
	answers, errs := p.Ask(ctx, q)
	all.Silent = Unasked(errs)
	for _, a := range answers {
		asked = append(asked, a.ID)
		if a.Value == nil {
			all.Silent = append(all.Silent, a.Name)
			continue
		}
		var some []T
		if err := json.Unmarshal(a.Value, &some); err != nil {
			return all, asked, fmt.Errorf("the answer of host %s: %w", a.Name, err)
		}
		all.Items = append(all.Items, some...)
	}
	slices.Sort(all.Silent)
	return all, asked, nil
}
