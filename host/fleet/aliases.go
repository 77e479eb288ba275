// Package fleet is kept only for compatibility. Package host/internal/store/membership documents its names.
package fleet

import "github.com/guesthand/guesthand/host/internal/store/membership"

type (
	Answer  = membership.Answer
	Options = membership.Options
	Fleet   = membership.Fleet
)

const Bucket = membership.Bucket

func New(o Options) *Fleet { return membership.New(o) }
