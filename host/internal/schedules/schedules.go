// Package schedules is a feature.
package schedules

import "github.com/guesthand/guesthand/host/internal/feature"

// Feature describes it.
var Feature = feature.Feature{Settings: settings}
