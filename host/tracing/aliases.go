// Package tracing is kept only for compatibility. Package host/internal/sandbox/tracing documents its names.
package tracing

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/sandbox/tracing"
)

type (
	Options = tracing.Options
	Tracer  = tracing.Tracer
	Info    = tracing.Info
	Message = tracing.Message
)

func Open(ctx context.Context, o Options) (*Tracer, error) { return tracing.Open(ctx, o) }
