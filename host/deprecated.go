package host

import (
	"context"
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/config/events"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Event is the payload of a message in the events queue.
//
// Deprecated: Use events.Event.
type Event = events.Event

// OpenOptions is what the host passes to a driver beside the settings.
//
// Deprecated: Use drivers.OpenOptions.
type OpenOptions = drivers.OpenOptions

// OpenLedger opens the configured ledger. For "none" it returns nil, which records nothing.
//
// Deprecated: Read runs through a Service, or use ledger.Open.
func OpenLedger(ctx context.Context, c *config.Config, log *slog.Logger) (*ledger.Ledger, error) {
	return openLedger(ctx, c, log, nil)
}

// Limits compares the broker's own limits for a queue with the policies and timeouts of its handlers.
//
// Deprecated: Use CheckQueue.
func Limits(c *config.Config, queue string, info drivers.Info, handlers map[string]config.Handler) (warnings []string, err error) {
	return CheckQueue(c, queue, info, handlers)
}
