package admin

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Customers has the operations on customers and stored values, for the commands. Its types are internal, and may change.
func (c *Client) Customers() customers.Remote { return customers.Remote{Do: c.do} }

// inherits reports whether the caller is limited to a customer who has taken the name of a job after a time.
func (c caller) inherits(job string, at time.Time) bool {
	return c.Scope.OnlyCustomer() != "" && c.OwnerOf(job).CameAfter(at)
}

// seesLetter reports whether a dead letter is within the caller's limit. A letter in a customer's job can be another customer's.
func (c caller) seesLetter(queue string, l drivers.DeadLetter) bool {
	only := c.Scope.OnlyCustomer()
	if covers := c.Covers(queue, l.Job); !covers || only == "" || c.Settings == nil {
		return covers
	}
	settings := c.Settings()
	q := settings.Queues[queue]
	return !c.inherits(l.Job, tree.FirstSent(&drivers.Delivery{Headers: l.Headers, EnqueuedAt: l.Enqueued})) &&
		ownership.Finder{Owners: c.OwnerOf, Lives: c.Lives}.Letter(settings, &q, l) == only
}

// seesCause reports whether a cause of dead letters, or another problem, is within the caller's limit.
func (c caller) seesCause(cause causes.Cause) bool {
	only := c.Scope.OnlyCustomer()
	return c.Covers(cause.Queue, cause.Job) && !c.inherits(cause.Job, cause.First) && (only == "" || !causes.HasOthersThan(cause, only))
}

// seesLabel reports whether a message whose result is kept is within the caller's limit.
func (c caller) seesLabel(m *resultstore.Label) bool {
	only := c.Scope.OnlyCustomer()
	return c.Covers(m.Queue, m.Job) && !c.inherits(m.Job, m.Sent) && (only == "" || m.Customer == "" || m.Customer == only)
}

// newsTime is how long a host may take to learn that a name has a new customer.
const newsTime = 5 * time.Second

// withinLife leaves out the runs and unfinished messages that hosts have noted under a name before it had its present customer.
func withinLife[T any](life ownership.Life, list lister[T]) lister[T] {
	return func(ctx context.Context, f ledger.Filter) (host.Gathered[T], error) {
		all, err := list(ctx, f)
		all.Items = keep(all.Items, func(item T) bool {
			switch item := any(item).(type) {
			case worker.Waiting:
				return !life.CameAfter(item.Since)
			case ledger.Row: // a host that has found no handler may not have known of the deploy yet
				return item.Cause != string(abi.Load) || !life.CameAfter(item.Finished.Add(-newsTime))
			}
			return true
		})
		return all, err
	}
}

// configuredHost is a Host that shows its configuration.
type configuredHost interface{ Config() *config.Config }

// ownerOf returns the owner of a job, which is zero if the job belongs to no plan.
func (s *Server) ownerOf(job string) ownership.Owner {
	if h, ok := s.host.(deploys.Host); ok {
		return h.Shipping().Owners.Of(job)
	}
	return ownership.Owner{}
}

// presentOwnerOf is ownerOf for a customer's token, to which the removed jobs of an erased customer of that name do not belong.
func (s *Server) presentOwnerOf(job string) ownership.Owner {
	owner := s.ownerOf(job)
	if owner.Life.After.Before(s.lifeOf(owner.Customer).After) {
		owner.Customer = ownership.Former(owner.Customer)
	}
	return owner
}

// lifeOf implements ownership.Lives.
func (s *Server) lifeOf(customer string) ownership.Life {
	if h, ok := s.host.(deploys.Host); ok {
		return h.Shipping().Owners.LifeOf(customer)
	}
	return ownership.Life{}
}

var _ deploys.Host = (*host.Host)(nil)
