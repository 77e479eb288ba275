package host

import (
	"context"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/worker"
)

// CheckData reads the files of the data directory that a host cannot do without. It creates none of them. The errors are
// those that a start would meet, with these handlers. If b is nil, no broker is asked whether it needs a missing key.
func CheckData(ctx context.Context, c *config.Config, b *Brokers, handlers map[string]config.Handler) (warnings []string, errs []error) {
	if _, err := worker.OpenPauses(pausesFile(c)); err != nil {
		errs = append(errs, err)
	}
	durable := false
	for _, h := range handlers {
		durable = durable || h.Durable != nil
	}
	if !durable {
		return nil, errs
	}
	secret, warning, err := journalSecret(c)
	if err == nil && secret == nil && b != nil {
		ctx, cancel := context.WithTimeout(ctx, keyBudget)
		defer cancel()
		err = checkNoJournals(ctx, c, b)
	}
	if err != nil {
		errs = append(errs, err)
	}
	if warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings, errs
}
