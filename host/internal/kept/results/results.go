// Package results is a feature.
package results

import "github.com/guesthand/guesthand/host/internal/feature"

// Feature describes it.
var Feature = feature.Feature{Settings: settings}
