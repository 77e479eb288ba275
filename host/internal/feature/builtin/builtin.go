// Package builtin has the list of the host's features.
package builtin

import (
	"github.com/guesthand/guesthand/host/internal/feature"
	"github.com/guesthand/guesthand/host/internal/kept/results"
	"github.com/guesthand/guesthand/host/internal/schedules"
)

// All has the features.
var All = feature.List{
	results.Feature,
	schedules.Feature,
}
