package admin_test

import (
	"errors"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// Another implementation of Host keeps no versions. The client learns that before it has read the module.
func TestHostWithoutVersions(t *testing.T) {
	address, socket, _ := serve(t, &fake{}, "")
	c, err := admin.DialSocket(t.Context(), socket)
	if err != nil {
		t.Fatal(err)
	}
	u := shipping.Upload{Job: "orders", Module: iotest.ErrReader(errors.New("the module was read"))}
	if _, err := c.Shipping().Deploy(t.Context(), u); !errors.Is(err, deploys.ErrNoShipping) {
		t.Errorf("Deploy() = %v, want ErrNoShipping", err)
	}
	status, answer := request(t, "GET", "http://"+address+"/v1/handlers/orders/versions", "", nil)
	if status != 501 || !strings.Contains(answer, "only with PUT") {
		t.Errorf("GET versions = %d %s, want 501 and the route that works", status, answer)
	}
}
