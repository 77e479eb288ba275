package memdriver

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
)

// Kind describes this driver to the host.
var Kind = drivers.Kind{
	Name: "memory", System: "memory", Values: true, Fair: true, Keys: true, Priorities: true, Volatile: true,
	Alone: func(drivers.Settings) bool { return true },
	Open: func(ctx context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		return Open(ctx, Options{Worker: o.Worker, Logger: o.Logger})
	},
}
