package admin

import (
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Customers has the operations on customers and stored values, for the commands. Its types are internal, and may change.
func (c *Client) Customers() customers.Remote { return customers.Remote{Do: c.do} }

// inherits reports whether the caller is limited to a customer who has taken the name of a job after a time.
func (c caller) inherits(job string, at time.Time) bool {
	return c.Scope.OnlyCustomer() != "" && c.OwnerOf(job).CameAfter(at)
}

// seesLetter reports whether a dead letter is within the caller's limit.
func (c caller) seesLetter(queue string, l drivers.DeadLetter) bool {
	return c.Covers(queue, l.Job) && !c.inherits(l.Job, tree.FirstSent(&drivers.Delivery{Headers: l.Headers, EnqueuedAt: l.Enqueued}))
}

// seesCause reports whether a cause of dead letters, or another problem, is within the caller's limit.
func (c caller) seesCause(cause causes.Cause) bool {
	return c.Covers(cause.Queue, cause.Job) && !c.inherits(cause.Job, cause.First)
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

var _ deploys.Host = (*host.Host)(nil)
