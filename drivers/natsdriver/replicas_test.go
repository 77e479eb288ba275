package natsdriver_test

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// hubAndLeaf starts a server with the JetStream domain hub, and a leaf node that is connected to it.
func hubAndLeaf(t *testing.T) (hub, leaf *natstest.Server) {
	t.Helper()
	at := servertest.FreeAddress(t)
	hub = natstest.StartWith(t, natstest.Options{Domain: "hub", Config: fmt.Sprintf("leafnodes { listen: %q }", at)})
	leaf = natstest.StartWith(t, natstest.Options{Domain: "edge",
		Config: fmt.Sprintf("server_name: edge\nleafnodes { remotes: [{url: %q}] }", "nats://"+at)})
	return hub, leaf
}

func TestLeafNodeNeedsNoReplicas(t *testing.T) {
	t.Parallel()
	_, leaf := hubAndLeaf(t)
	d := openURL(t, natsdriver.Options{URL: leaf.URL})
	openQueue(t, d, drivers.QueueOptions{})
	if few, err := d.Replicate(t.Context(), true); err != nil || len(few) > 0 {
		t.Errorf("listed %v, %v", few, err)
	}
}
