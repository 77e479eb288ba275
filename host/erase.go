package host

import (
	"context"
	"errors"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/parts"
	"github.com/guesthand/guesthand/host/journal"
)

func (h *Host) past() stage.Past {
	return stage.Past{Erased: feature.Of[customers.Customers](h.Features()).Erased, Owners: h.shipping.Owners.Of}
}

func (h *Host) customerOf(queue string, d *drivers.Delivery) string {
	return h.worker.StageQueues()[queue].Customer(d)
}

func (h *Host) leftovers() feature.Leftovers {
	return feature.Leftovers{Dead: h.Dead, Resume: h.Resume, EraseJournal: h.eraseJournal, ForgetCauses: h.forgetCauses}
}

func (h *Host) eraseJournal(ctx context.Context, queue string, l drivers.DeadLetter) error {
	c := h.Config()
	q := c.Queues[queue]
	if h.shipping.Owners.Of(q.Route(l.Job)).Exists() || c.LacksJournals(queue) != "" { // the handler of a plan is never durable
		return nil
	}
	// Opening the journals would make their key, which a host without durable handlers does not have.
	_, err := h.brokers.bucket(c.BucketBroker(queue), drivers.BucketOptions{Name: journal.BucketName, Existing: true}).Size(ctx)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil
	}
	store, err := h.journal(queue)
	if err != nil {
		return err
	}
	return store.Abandon(parts.Erasing(ctx), queue, l)
}

func (h *Host) forgetCauses(customer string) {
	h.batches.ForgetTexts(func(job string) bool { // the letters of the operator's own jobs can be any customer's
		owner := h.shipping.Owners.Of(job)
		return !owner.Exists() || owner.Customer == customer || owner.Earlier == customer
	})
	for _, index := range h.dead {
		index.Forget()
	}
}
