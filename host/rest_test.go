package host_test

import (
	"context"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
)

// watch gives a host that runs until ctx ends to the check for rest.
func (r *rig) watch(ctx context.Context, h *host.Host) {
	resttest.Of(r.t).Watch(resttest.Host{Name: "of the rig", Service: resttest.Until(ctx, h), Log: r.logs.String})
}

// restless says why the test does not end at rest; see resttest.Check.Restless.
func (r *rig) restless(reason string, aspects ...resttest.Aspect) {
	resttest.Of(r.t).Restless(reason, aspects...)
}

// expectError allows the errors in the log that contain one of the texts.
func (r *rig) expectError(texts ...string) { resttest.Of(r.t).ExpectError(texts...) }
