// Package builtin has the list of the host's features.
package builtin

import (
	"github.com/guesthand/guesthand/host/internal/cohort/cohorts"
	"github.com/guesthand/guesthand/host/internal/customers"
	"github.com/guesthand/guesthand/host/internal/deadroom"
	"github.com/guesthand/guesthand/host/internal/diagnose/brokerwatch"
	"github.com/guesthand/guesthand/host/internal/diagnose/pending"
	"github.com/guesthand/guesthand/host/internal/durable/signals"
	"github.com/guesthand/guesthand/host/internal/feature"
	"github.com/guesthand/guesthand/host/internal/followup/trees"
	"github.com/guesthand/guesthand/host/internal/history"
	"github.com/guesthand/guesthand/host/internal/kept/results"
	"github.com/guesthand/guesthand/host/internal/keys"
	"github.com/guesthand/guesthand/host/internal/meter/usage"
	"github.com/guesthand/guesthand/host/internal/quota"
	"github.com/guesthand/guesthand/host/internal/schedules"
	"github.com/guesthand/guesthand/host/internal/shipping/deploys"
	"github.com/guesthand/guesthand/host/internal/shipping/drafts"
	"github.com/guesthand/guesthand/host/internal/webhooks"
)

// All has the features in the order in which they are opened. A feature can use the earlier ones. deploys has the handlers, whose
// worker instances use the others while they stop, so it comes after them. Only drafts, which uses its engine, is closed before it.
var All = feature.List{
	history.Feature,
	deadroom.Feature,
	brokerwatch.Feature,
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
