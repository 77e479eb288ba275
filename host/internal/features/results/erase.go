package results

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
)

// HoldUntil is resultstore.Store.HoldUntil for all stores.
func (r *Results) HoldUntil(erased <-chan struct{}) {
	for _, s := range r.stores {
		s.HoldUntil(erased)
	}
}

// EraseHere deletes results in this host's file, and returns their number.
func (r *Results) EraseHere(ctx context.Context, e resultstore.Erasure) (int, error) {
	e.StoreOf = r.StoreOf
	n, err := r.file.Erase(ctx, e)
	if err != nil {
		return n, fmt.Errorf("the file of results: %w", err)
	}
	return n, nil
}

// EraseShared deletes results at the brokers, and returns their number.
func (r *Results) EraseShared(ctx context.Context, e resultstore.Erasure) (total int, err error) {
	e.StoreOf = r.StoreOf
	for broker, s := range r.stores {
		n, err := s.EraseShared(ctx, e)
		if err != nil {
			return total, fmt.Errorf("the results at broker %s: %w", broker, err)
		}
		total += n
	}
	return total, nil
}

func eraseDisk(ctx context.Context, s *feature.Site, all []*feature.Erasure) error {
	n, err := feature.Of[Results](s.Parts).EraseHere(ctx, selection(s, true, all...))
	all[0].Found.Results += n
	return err
}

// eraseCopies is for a host that has copied results from its file to the store after the erasure's leader had deleted them there.
func eraseCopies(ctx context.Context, s *feature.Site, all []*feature.Erasure) (err error) {
	if missed := slices.DeleteFunc(slices.Clone(all), func(e *feature.Erasure) bool { return !e.Missed }); len(missed) > 0 {
		_, err = feature.Of[Results](s.Parts).EraseShared(ctx, selection(s, false, missed...))
	}
	return err
}

func eraseShared(ctx context.Context, s *feature.Site, e *feature.Erasure) error {
	r := feature.Of[Results](s.Parts)
	n, err := r.EraseShared(ctx, selection(s, false, e))
	if e.Found.Results += n; e.DryRun {
		return err
	}
	_, fileErr := r.EraseHere(ctx, selection(s, false, e)) // it may have the labels of the messages that were just dropped
	return errors.Join(err, fileErr)
}

// selection has the results of some erasures, and the labels of their messages. own is true for this host's disk.
func selection(s *feature.Site, own bool, all ...*feature.Erasure) resultstore.Erasure {
	return resultstore.Erasure{DryRun: all[0].DryRun,
		End: func(r *ledger.Row) bool {
			return slices.ContainsFunc(all, func(e *feature.Erasure) bool { return e.HasRun(r, own) })
		},
		Label: func(l resultstore.Label, ended bool) bool {
			return slices.ContainsFunc(all, func(e *feature.Erasure) bool {
				sameID := ended || e.Dropped[[2]string{l.Job, l.ID}] // another customer may use it too
				return !l.Sent.After(e.At) && (hasLabel(s, e, l) || (sameID && e.Has(cmp.Or(l.Customer, e.Customer))))
			})
		}}
}

// hasLabel reports whether a label's message is of the erased customer, and within the limit.
func hasLabel(s *feature.Site, e *feature.Erasure, l resultstore.Label) bool {
	if q := s.Config().Queues[l.In]; l.Customer != "" {
		return e.Has(l.Customer) && e.Limit.Covers(l.In, q.Route(l.Job))
	}
	for queue := range s.Config().Queues { // such a label does not name its queue
		if !e.Limit.Covers(queue, l.Job) {
			return false
		}
	}
	return cmp.Or(s.Owners.Of(l.Job, l.Sent), s.Owners(l.Job).Earlier) == e.Customer
}
