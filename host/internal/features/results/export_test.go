package results

import (
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
)

func (r *Results) Selection(own bool, e *feature.Erasure) resultstore.Erasure {
	return selection(r.site, own, e)
}
