// Package finding makes a drivers.Finder of a driver's one search function.
package finding

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
)

// Action is what a search does with the messages that it finds.
type Action string

// The actions.
const (
	Look    Action = "look"
	Drop    Action = "drop"
	Promote Action = "promote"
)

// Func searches the waiting messages for an id.
type Func func(ctx context.Context, action Action, id string) ([]*drivers.Delivery, error)

// FindWaiting implements drivers.Finder.
func (f Func) FindWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f(ctx, Look, id)
}

// DropWaiting implements drivers.Finder.
func (f Func) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f(ctx, Drop, id)
}

// PromoteWaiting implements drivers.Finder.
func (f Func) PromoteWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f(ctx, Promote, id)
}
