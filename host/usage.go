package host

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// Usage adds up the processor time of handlers on all hosts, for the API and the commands. Its types are internal, and may change.
func (o *Operations) Usage(ctx context.Context, q meter.Query) (meter.Report, error) {
	return o.usage().Report(ctx, q)
}

func (o *Operations) usage() *usage.Usage { return feature.Of[usage.Usage](o.Features()) }
