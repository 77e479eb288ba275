// Package events is kept only for compatibility. Package host/internal/config/events documents its names.
package events

import "github.com/guesthand/guesthand/host/internal/config/events"

type (
	Event   = events.Event
	Options = events.Options
	Events  = events.Events
)

const (
	Dead      = events.Dead
	Rejected  = events.Rejected
	Stalled   = events.Stalled
	Reloaded  = events.Reloaded
	LeaseLost = events.LeaseLost
	Cancelled = events.Cancelled
)

func New(o Options) *Events { return events.New(o) }
