package featuretest

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
)

// restPatience is how long the hosts in a bubble may take to come to rest. It covers a few retries, and a census of waiting bytes.
const restPatience = 10 * time.Minute

// Restless says why the test does not end at rest; see resttest.Check.Restless.
func (s *Site) Restless(reason string, aspects ...resttest.Aspect) {
	resttest.Of(s.T).Restless(reason, aspects...)
}

// ExpectError allows the errors in the hosts' logs that contain one of the texts. The errors of Fail need no such call.
func (s *Site) ExpectError(texts ...string) { resttest.Of(s.T).ExpectError(texts...) }

// watch gives a host that runs until ctx ends to the check for rest.
func (s *Site) watch(ctx context.Context, h *Host) {
	resttest.Of(s.T).Watch(resttest.Host{Name: h.name, Service: resttest.Until(ctx, h.Host), Log: h.Log.String})
	s.T.Cleanup(func() { s.Fail(nil) }) // hosts come to rest only on a broker that works
}
