package shipping_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// shop is a host with 16 MiB for modules.
type shop struct {
	*featuretest.Host
	t *testing.T
}

func inShop(t *testing.T, test func(*testing.T, shop)) {
	featuretest.Run(t, "store.handlers_max = '16MiB'\nplans = { free = {}, paid = {} }", func(t *testing.T, s *featuretest.Site) {
		test(t, shop{s.Start("a"), t})
	})
}

// filled returns a new module that takes so many KiB in the store.
func filled(t *testing.T, kib int) string {
	filler := make([]byte, kib<<10)
	rand.Read(filler)
	return string(wasmsection.Append(hosttest.Noop(t), "filler", filler))
}

// deploy deploys a new module. The customer is the part of the job's name before a hyphen.
func (s shop) deploy(job string, kib int, query ...string) featuretest.Answer {
	customer, _, _ := strings.Cut(job, "-")
	if query == nil {
		query = []string{"plan=free"}
	}
	return s.Form(fmt.Sprintf("POST /v1/handlers/%s/versions?customer=%s&%s", job, customer, query[0]), "module", filled(s.t, kib))
}

// deployOwn deploys one of the operator's jobs, which have no share.
func (s shop) deployOwn(job string, kib int) {
	s.Form("POST /v1/handlers/"+job+"/versions", "module", filled(s.t, kib)).OK()
}

func (s shop) has(job string, want ...int) {
	s.t.Helper()
	var numbers []int
	for _, v := range featuretest.Read[shipping.Versions](s.Call("GET /v1/handlers/"+job+"/versions", nil)).Versions {
		numbers = append(numbers, v.Number)
	}
	checktest.Equal(s.t, "the versions of "+job, numbers, want)
}

func TestOldVersionsMakeRoomForANewOne(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		for _, job := range []string{"acme-a", "acme-a", "acme-a", "eve-small", "eve-small"} {
			s.deploy(job, 10).OK()
		}
		for range 5 {
			s.deploy("eve-big", 2300).OK()
		}
		done := featuretest.Read[shipping.Change](s.deploy("eve-big", 2300))
		if !strings.Contains(done.Warning, "lost 1 of its old versions") {
			t.Errorf("the deploy has the warning %q, want one about an old version", done.Warning)
		}
		s.has("eve-big", 6, 5, 4)
		s.has("eve-small", 2, 1)

		s.deploy("eve-other", 2300).OK()
		s.has("eve-big", 6, 5)
		s.Call("POST /v1/handlers/eve-big/rollback", nil).OK()
		s.has("acme-a", 3, 2, 1)
		checktest.Equal(t, "the problems", len(s.ProblemsOf(problems.Full)), 0)
	})
}

func TestVersionsInUseNeverGiveWay(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		for range 2 {
			s.deploy("eve-paid", 1000, "plan=paid").OK()
			s.deploy("eve-a", 1500).OK()
		}
		s.deploy("eve-a", 1500, "plan=free&canary=10").OK()
		for _, kib := range []int{4000, 20_000} { // the second is larger than the store
			s.deploy("eve-b", kib).Refused(http.StatusInsufficientStorage, "may take only as much room")
			s.has("eve-a", 3, 2, 1)
		}
		s.deploy("eve-b", 2500).OK()
		s.has("eve-a", 3, 2)
		s.has("eve-paid", 2, 1)
		s.deploy("eve-b", 2500, "plan=free&canary=10").Refused(http.StatusInsufficientStorage, "may take only as much room")
		s.has("eve-b", 1)
		checktest.Equal(t, "the problems", len(s.ProblemsOf(problems.Full)), 0)
	})
}

func TestAFixPassesBeyondTheShare(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.deploy("eve-a", 5000).OK()
		s.deploy("eve-b", 2000).OK()
		s.deploy("eve-c", 1).OK()
		s.deployOwn("own", 7000)

		s.deploy("eve-new", 1).Refused(http.StatusInsufficientStorage, "may take only as much room")
		s.deploy("eve-c", 1000).Refused(http.StatusInsufficientStorage, "may take only as much room")
		s.deploy("eve-c", 100).OK()
		s.deploy("eve-b", 1000, "plan=free&canary=10").Refused(http.StatusInsufficientStorage, "may take only as much room")
		s.deploy("eve-b", 1, "plan=free&canary=10").OK()
		s.has("eve-b", 2, 1)
		s.deploy("eve-b", 1000).OK()
		s.has("eve-b", 3)
		s.deploy("eve-a", 1).OK()
		s.deploy("eve-new", 1).OK()
	})
}

func TestOldVersionsMakeRoomInAFullStore(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		for range 3 {
			s.deploy("eve-a", 2000).OK()
		}
		s.deployOwn("own", 10_000)
		s.deploy("eve-a", 1500).OK()
		s.has("eve-a", 4)

		// The serving version stays until the new one is stored, so its room does not help.
		s.deployOwn("more", 4000)
		s.deploy("eve-a", 1400).Refused(http.StatusInsufficientStorage, "no room")
		s.has("eve-a", 4)
		s.deploy("eve-a", 1).OK()
	})
}

func TestAPlanBoundsTheSizeOfNewModules(t *testing.T) {
	f := planning(t)
	a := f.join("")
	a.deployInPlan('A', shipping.Upload{})
	a.deploy('B')
	size := len(lettered(t, 'C'))
	a.reloadPlans(fmt.Sprintf("plans.basic.max_module = %d", size-1))

	junk := strings.NewReader(strings.Repeat("x", size)) // a load would refuse it for another reason
	wantError(t, "a large module", errorOf(a.Deploy(t.Context(), shipping.Upload{Job: "job", Module: junk})), shipping.ErrRefused,
		fmt.Sprintf("the module has %d bytes, but max_module of the plan basic allows %d", size, size-1))
	a.await('B')
	a.rollBack("")
	a.await('A')
	a.deployInPlan('B', shipping.Upload{Sidecar: []byte("timeout = '1s'")})

	a.reloadPlans(fmt.Sprintf("plans.basic.max_module = %d", size))
	a.deploy('C')
}
