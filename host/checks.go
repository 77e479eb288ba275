package host

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/config/journalkey"
	"github.com/guesthand/guesthand/host/internal/fleet/vet"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// CheckQueue compares the broker's own limits for a queue with the policies and timeouts of its handlers, which
// are listed by job. It returns an error if the configuration cannot work. Warnings name the limit, the policy and
// what to change.
func CheckQueue(c *config.Config, queue string, info drivers.Info, handlers map[string]config.Handler) (warnings []string, err error) {
	return vet.Queue(c, queue, info, handlers)
}

// Exposed returns warnings about files that other users of this machine could replace: directories that the host
// trusts, and modules to which the configuration grants something.
func Exposed(c *config.Config) (warnings []string) { return vet.Exposed(c, Grants) }

// CheckData reads the files of the data directory that a host cannot do without. It creates none of them. It returns the
// errors that a start would meet with these handlers. If b is nil, no broker is asked whether it needs a missing key.
func CheckData(ctx context.Context, c *config.Config, b *Brokers, handlers map[string]config.Handler) (warnings []string, errs []error) {
	if _, err := worker.OpenPauses(operations.PausesFile(c)); err != nil {
		errs = append(errs, err)
	}
	durable := false
	for _, h := range handlers {
		durable = durable || h.Durable != nil
	}
	if !durable {
		return nil, errs
	}
	var at journalkey.Journals
	if b != nil {
		at = b.all.ExistingJournals
	}
	warning, err := journalkey.Check(ctx, c, at)
	if err != nil {
		errs = append(errs, err)
	}
	if warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings, errs
}
