// Package features has the list of the host's features. Each folder below it is one.
package features

import (
	"slices"

	"github.com/guesthand/guesthand/host/internal/features/brokerwatch"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/deadquota"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/drafts"
	"github.com/guesthand/guesthand/host/internal/features/history"
	"github.com/guesthand/guesthand/host/internal/features/keys"
	"github.com/guesthand/guesthand/host/internal/features/pending"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/features/readers"
	"github.com/guesthand/guesthand/host/internal/features/recorded"
	"github.com/guesthand/guesthand/host/internal/features/restarts"
	"github.com/guesthand/guesthand/host/internal/features/results"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/features/signals"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/features/webhooks"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/hoststores"
)

// Stores returns everything that hosts keep.
func Stores() []feature.Store { return slices.Concat(hoststores.All, All.Stores()) }

// All has the features in the order in which they are opened. A feature can use the earlier ones. deploys has the handlers, whose
// worker instances use the others while they stop, so it comes after them. Only drafts, which uses its engine, is closed before it.
var All = feature.List{
	history.Feature,
	deadquota.Feature,
	brokerwatch.Feature,
	readers.Feature,
	restarts.Feature,
	recorded.Feature,
	pending.Feature,
	results.Feature,
	usage.Feature,
	cohorts.Feature,
	trees.Feature,
	signals.Feature,
	schedules.Feature,
	webhooks.Feature,
	keys.Feature,
	quota.Feature,
	customers.Feature,
	deploys.Feature,
	drafts.Feature,
}
