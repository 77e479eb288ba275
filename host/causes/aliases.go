// Package causes is kept only for compatibility. Package host/internal/store/causes documents its names.
package causes

import (
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

type (
	Cause    = causes.Cause
	Customer = causes.Customer
	Groups   = causes.Groups
)

func ID(queue, job, text string) string { return causes.ID(queue, job, text) }

func Of(l drivers.DeadLetter) string { return causes.Of(l) }

func CustomerAt(where limit.Key) func(drivers.DeadLetter) string { return causes.CustomerAt(where) }

func First(reason string) string { return causes.First(reason) }

func Summary(reason string) string { return causes.Summary(reason) }
