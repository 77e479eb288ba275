package results

import (
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/kept"
)

func (r *Results) Selection(own bool, e *feature.Erasure) kept.Erasure {
	return selection(r.site, own, e)
}
