package deploys_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestRemovalDeletesValuesOnlyWhenAsked(t *testing.T) {
	for name, tc := range map[string]struct {
		config, query, bucket string
		stay                  bool
	}{
		"not asked":         {"handlers.new.kv = {}", "?values=false", "new", true},
		"its own bucket":    {"handlers.new.kv = {}", "?values=true", "new", false},
		"a named bucket":    {"handlers.new.kv.bucket = 'named'", "?values=1", "named", false},
		"a sidecar's":       {"", "?values=true", "new", false},
		"another's by name": {"handlers.job.kv.bucket = 'new'", "?values=true", "new", true},
	} {
		t.Run(name, func(t *testing.T) {
			featuretest.Run(t, tc.config, func(t *testing.T, s *featuretest.Site) {
				a := s.Start("a")
				a.Form(deploy, "module", lettered(t, "A")).OK()
				checktest.OK(t, "Put()", s.Bucket(tc.bucket).Put(t.Context(), []byte("k"), []byte("v"), 0))
				a.Call("DELETE "+handler+"?values=maybe", nil).Refused(http.StatusBadRequest, "must be true or false")
				a.Call("DELETE "+handler+"?value=true", nil).Refused(http.StatusBadRequest, "only values, use_file")
				checktest.Equal(t, "the change", changed(a.Call("DELETE "+handler+tc.query, nil)), shipping.Change{Job: "new"})
				_, err := s.Bucket(tc.bucket).Get(t.Context(), []byte("k"))
				checktest.Equal(t, "the value stays", err == nil, tc.stay)
			})
		})
	}
}

func TestAJobReturnsToItsFile(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Form("POST /v1/handlers/job/versions", "module", lettered(t, "A")).OK()
		hosttest.Install(t, a.Config().Plugins, "job", []byte(lettered(t, "F")))
		s.Until("the ignored file is a problem", func() bool {
			all := a.ProblemsOf(problems.Deployed)
			return len(all) == 1 && all[0].Job == "job"
		})
		a.Call("DELETE /v1/handlers/job?use_file=true&values=false", nil).OK()
		s.Pass(time.Minute)
		a.Put(featuretest.Message("m", "", ""))
		checktest.Equal(t, "the result", string(a.Ended("m").Result), "version F")
		checktest.Equal(t, "the problems", len(a.ProblemsOf(problems.Deployed)), 0)
	})
}

func TestANameIsFreeWhenItsMessagesAreGone(t *testing.T) {
	later := func(job string) drivers.Message {
		return drivers.Message{Job: job, NotBefore: time.Now().Add(24 * time.Hour)}
	}
	for name, tc := range map[string]struct {
		leave func(*featuretest.Site, *featuretest.Host)
		want  string
	}{
		"only messages of others": {func(_ *featuretest.Site, h *featuretest.Host) {
			h.Put(later("job"), featuretest.Message("dead", "", "12"))
			h.Ended("dead")
		}, ""},
		"a delayed message behind many others": {func(_ *featuretest.Site, h *featuretest.Host) {
			h.Put(append(slices.Repeat([]drivers.Message{later("job")}, 250), later("new"))...)
		}, "waiting messages in queue q"},
		"a dead letter behind many others": {func(s *featuretest.Site, h *featuretest.Host) {
			h.Put(slices.Repeat([]drivers.Message{featuretest.Message("", "", "12")}, 150)...)
			s.Pass(time.Minute)
			run(h, "m", "12")
		}, "dead letters in queue q"},
	} {
		t.Run(name, func(t *testing.T) {
			featuretest.Run(t, tokens+"queues.a = { broker = 'b', handler = 'job' }", func(t *testing.T, s *featuretest.Site) {
				s.Restless("the delayed messages of other jobs stay")
				a, module := s.Start("a"), string(hosttest.Puppet(t))
				a.Form(deploy+"?plan=basic&customer=acme", "module", module).OK()
				tc.leave(s, a)
				a.Call("DELETE "+handler+"?values=true", nil).OK()
				if got := a.Form(deploy+"?plan=basic&customer=globex", "module", module); tc.want == "" {
					got.OK()
				} else {
					got.Refused(http.StatusUnprocessableEntity, tc.want)
				}
			})
		})
	}
}

func TestACustomerCannotTakeTheNameOfAFileOnAnotherHost(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		hosttest.Install(t, b.Config().Plugins, "new", hosttest.Puppet(t))
		s.Pass(time.Minute)
		a.Form(deploy+"?plan=basic", "module", lettered(t, "A")).Refused(http.StatusUnprocessableEntity, "a job without a plan on host b")
	})
}
