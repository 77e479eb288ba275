package usage_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

const bucket = "guesthand.usage"

// bill adds seconds of processor time outside of runs. Unlike the time of a run, they are the same on each machine.
func bill(h *featuretest.Host, job, customer string, seconds time.Duration) {
	featuretest.Of[usage.Usage](h).Meter.Outside(&config.Handler{Job: job, Customer: customer}, seconds*time.Second)
}

func report(c featuretest.Client, query string) meter.Report {
	return featuretest.Read[meter.Report](c.Call("GET /v1/usage?"+query, nil))
}

// summary returns the seconds of a report, and the hosts that it names.
func summary(r meter.Report) string {
	var cutShort []string
	for _, c := range r.CutShort {
		cutShort = append(cutShort, c.Host)
	}
	return fmt.Sprintf("%vs, silent %v, cut short %v", r.Total.CPUMS/1000, r.Silent, cutShort)
}

func failing(host, bucket string) func(featuretest.Call) error {
	return func(c featuretest.Call) error {
		if c.Host == host && c.Bucket == bucket && c.Writes {
			return errors.New("the broker is away")
		}
		return nil
	}
}

func TestReportHasTheLatestUsageOfAllHosts(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a, b, gone := s.Start("a"), s.Start("b"), s.Start("gone")
		s.Pass(2 * time.Second)
		bill(gone, "x", "acme", 1)
		gone.Stop()
		bill(a, "x", "acme", 2)
		bill(b, "x", "acme", 4)
		checktest.Equal(t, "the report", summary(report(a.Client, "customer=acme")), "7s, silent [], cut short []")
		bill(b, "x", "acme", 8)
		ofCommand := checktest.Must(s.Command("command").Usage(t.Context(), meter.Query{Customer: "acme"}))(t)
		checktest.Equal(t, "the report of a command", summary(ofCommand), "15s, silent [], cut short []")
	})
}

func TestHostWritesItsUsageEveryTenSeconds(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		bill(a, "x", "acme", 1)
		s.Pass(time.Second)
		checktest.Must(a.Hosts(t.Context()))(t)
		checktest.Must(s.Command("command").Hosts(t.Context()))(t) // the question of another feature
		store := meter.Store{Existing: s.Bucket(bucket)}
		stored := func() float64 {
			return checktest.Must(meter.Read(t.Context(), meter.Sources{Storages: []meter.Storage{store}},
				meter.Query{Customer: "acme"}))(t).Total.CPUMS
		}
		checktest.Equal(t, "the stored milliseconds before the first round", stored(), 0)
		s.Pass(10 * time.Second)
		checktest.Equal(t, "the stored milliseconds after it", stored(), 1000)
		a.Call("GET /metrics", nil).Refused(http.StatusOK, `guesthand_store_refused_total{place="b",store="usage"} 0`)
	})
}

func TestReportNamesWhoCannotWrite(t *testing.T) {
	featuretest.Run(t, "admin.tokens.team = { token = 'env:TEAM', roles = ['read'], queues = ['q'] }",
		func(t *testing.T, s *featuretest.Site) {
			a, b := s.Start("a"), s.Start("b")
			s.Pass(2 * time.Second)
			bill(b, "x", "acme", 1)
			s.Fail(failing("b", bucket))
			checktest.Equal(t, "the report of the other host", summary(report(a.Client, "customer=acme")), "0s, silent [b], cut short []")
			checktest.Equal(t, "the silent hosts for a limited token", report(a.As("TEAM"), "").Silent, []string{api.HiddenReasons})
			checktest.Equal(t, "the host's own report", summary(report(b.Client, "customer=acme")),
				"1s, silent [b (broker b: the broker is away)], cut short []")
			s.Fail(failing("a", membership.Bucket))
			if got := report(a.Client, "").Silent; len(got) != 1 || !strings.HasPrefix(got[0], "the hosts at broker b: ") {
				t.Errorf("if the hosts cannot be asked, Silent = %q, want their broker", got)
			}
			s.Fail(nil)
		})
}

func TestLimitedTokenSeesOnlyItsJobs(t *testing.T) {
	const tokens = `
queues.other = { broker = "b", handler = "effects" }
plans.basic = {}
[admin.tokens]
reader = { token = "env:READER", roles = ["read"] }
team = { token = "env:TEAM", roles = ["read"], queues = ["q/job"] }
other = { token = "env:OTHER", roles = ["read"], queues = ["other"] }
backend = { token = "env:BACKEND", roles = ["read"], plans = ["basic"], customer = "*" }
acme = { token = "env:ACME", roles = ["read"], plans = ["basic"], customer = "acme" }
`
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Call("POST /v1/handlers/sync/versions?plan=basic&customer=acme", form(t), "Content-Type",
			"multipart/form-data; boundary=END").OK()
		s.Pass(3 * time.Second)
		for _, account := range [][2]string{{"sync", "earlier"}, {"sync", "acme"}, {"job", ""}, {"effects", ""}} {
			bill(a, account[0], account[1], 1)
		}
		for _, job := range []string{"job", "effects", "sync"} {
			m := featuretest.Message(job, "acme", "")
			m.Job = job
			a.Put(m)
			a.Ended(job)
		}
		checktest.Must(a.Send(t.Context(), "other", []drivers.Message{featuretest.Message("m", "", "")}))(t)
		s.Pass(time.Second)
		for token, want := range map[string]string{
			"READER":  "/effects/ /job/ /sync/acme /sync/earlier other/effects/ q/effects/acme q/job/acme q/sync/acme",
			"TEAM":    "/job/ q/job/acme",
			"OTHER":   "/effects/ other/effects/",
			"BACKEND": "/sync/acme /sync/earlier q/sync/acme",
			"ACME":    "/sync/acme q/sync/acme",
		} {
			var got []string
			for _, i := range report(a.As(token), "by=queue,job,customer").Items {
				got = append(got, i.Queue+"/"+i.Job+"/"+i.Customer)
			}
			checktest.Equal(t, "the accounts for "+token, strings.Join(slices.Sorted(slices.Values(got)), " "), want)
		}
	})
}

func form(t *testing.T) string {
	return "--END\r\nContent-Disposition: form-data; name=module\r\n\r\n" + string(hosttest.Effects(t)) + "\r\n--END--\r\n"
}

func TestWrongRequests(t *testing.T) {
	featuretest.Run(t, "admin.tokens.shop = { token = 'env:SHOP', roles = ['send'] }", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Call("GET /v1/usage?costumer=acme", nil).Refused(http.StatusBadRequest, "is not a parameter")
		a.Call("GET /v1/usage?top=0", nil).Refused(http.StatusBadRequest, `"top: `)
		a.As("SHOP").Call("GET /v1/usage", nil).Refused(http.StatusForbidden, "read")
	})
	_, err := usage.Feature.Routes[0].Handle(&api.Request{Request: httptest.NewRequest(http.MethodGet, "/v1/usage", nil)})
	if !errors.Is(err, drivers.ErrUnsupported) {
		t.Errorf("a program without usage answers with the error %v, want ErrUnsupported", err)
	}
}

func TestReportNamesTheBrokersThatCannotKeepUsage(t *testing.T) {
	bare := memdriver.Kind
	bare.Name, bare.Alone, bare.Values = "bare", nil, false
	text := "brokers = { own.driver = 'memory', shared.driver = 'bare' }\nqueues = { a.broker = 'own', b.broker = 'shared' }"
	c := checktest.Must(config.Parse(filepath.Join(t.TempDir(), "config.toml"), []byte(text), os.LookupEnv,
		[]*drivers.Kind{&memdriver.Kind, &bare}))(t)
	current := func() *config.Config { return c }
	// The site has no Bucket, because neither broker may be asked for one.
	site := &feature.Site{Config: current, Peers: ask.Peers{Config: current, Fleets: map[string]*membership.Fleet{"own": nil, "shared": nil}}}
	u := checktest.Must(usage.Feature.Open(t.Context(), site))(t).Value.(*usage.Usage)
	checktest.Equal(t, "the brokers without a store", checktest.Must(u.Report(t.Context(), meter.Query{}))(t).Unshared, []string{"shared"})
}
