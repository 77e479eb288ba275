package keys_test

import (
	"bytes"
	"errors"
	"fmt"
	"mime/multipart"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/keys"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/sandbox/journalcrypt"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

const (
	durable = "handlers.sleeper = { durable = true, secrets.KEY = 'env:SLEEPER' }"
	// noStore removes [store], and the plan that needs it.
	noStore = "store = false\nplans = false"

	remedy        = " that this host cannot read with [store] key and old_keys; their messages wait until it has the missing key"
	wrongVersions = "the store has deployed versions or secrets" + remedy
	wrongJournals = "the store has journals or signals" + remedy
)

var errBroker = errors.New("the broker is away")

type site struct{ *featuretest.Site }

func run(t *testing.T, test func(*testing.T, site)) {
	t.Helper()
	featuretest.Run(t, "plans.basic = {}", func(t *testing.T, s *featuretest.Site) { test(t, site{s}) })
}

// with returns the configuration of a key and its old keys.
func with(key string, old ...string) string {
	text := "store.key = 'env:" + key + "'"
	if len(old) > 0 {
		text += "\nstore.old_keys = ['env:" + strings.Join(old, "', 'env:") + "']"
	}
	return text
}

func secretOf(key string) []byte { return []byte(featuretest.Env(key)) }

// deploy stores one version with two secrets, through a host that stops afterwards.
func (s site) deploy(key, job string) {
	s.T.Helper()
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	checktest.OK(s.T, "writing the form", errors.Join(form.WriteField("secrets", `{"A":"the first secret","B":"the second secret"}`),
		form.WriteField("module", string(hosttest.Puppet(s.T))), form.Close()))
	h := s.Start("deploys-"+job, with(key))
	h.Call("POST /v1/handlers/"+job+"/versions?plan=basic&customer=acme", body.Bytes(), "Content-Type", form.FormDataContentType()).OK()
	s.Pass(3 * time.Second)
	h.Stop()
}

func rowOf(key string, n int) *journalcrypt.Row {
	return journalcrypt.Keys{secretOf(key)}.Row(fmt.Sprintf("%032x", n))
}

// journal stores the only part of the journal with a number.
func (s site) journal(key string, n int, text string) {
	s.T.Helper()
	row := rowOf(key, n)
	checktest.OK(s.T, "storing a journal",
		s.Bucket(journal.BucketName).Put(s.T.Context(), row.Key(0), row.Seal(0, []byte(text), true, true), 0))
}

func (s site) failIn(bucket string) {
	s.Fail(func(c featuretest.Call) error {
		if c.Bucket == bucket {
			return errBroker
		}
		return nil
	})
}

// shows checks the problems of a host, and the metric that follows from them.
func shows(t *testing.T, h *featuretest.Host, want ...string) {
	t.Helper()
	var got []string
	for _, text := range []string{wrongVersions, wrongJournals} {
		for _, p := range h.ProblemsOf(problems.WrongKey) {
			if p.Text == text {
				got = append(got, text)
			}
		}
	}
	checktest.Equal(t, "the problems", got, want)
	registry, gauge := prometheus.NewRegistry(), -1.0
	registry.MustRegister(h.Features().Metrics()...)
	for _, family := range checktest.Must(registry.Gather())(t) {
		if family.GetName() == "guesthand_wrong_key" {
			gauge = family.GetMetric()[0].GetGauge().GetValue()
		}
	}
	checktest.Equal(t, "the metric", gauge, float64(min(1, len(want))))
}

func TestHostShowsWhatItsKeysCannotRead(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		s.ExpectError("not authenticated with [store] key")
		s.deploy("FIRST", "sync")
		s.journal("FIRST", 1, "steps")
		for i, c := range []struct {
			texts []string
			want  []string
		}{
			{[]string{with("FIRST"), durable}, nil},
			{[]string{with("SECOND", "FIRST"), durable}, nil},
			{[]string{with("SECOND")}, []string{wrongVersions}},
			{[]string{with("SECOND"), durable}, []string{wrongVersions, wrongJournals}},
			{[]string{noStore, with("SECOND"), durable}, []string{wrongJournals}},
			{[]string{noStore}, nil},
		} {
			name := fmt.Sprint("host-", i)
			wrong := checktest.Must(featuretest.Of[keys.Keys](s.Command(name, c.texts...)).Check(t.Context(), nil))(t)
			checktest.Equal(t, fmt.Sprintf("the check with %q", c.texts), wrong, c.want)
			h := s.Start(name, c.texts...)
			s.Pass(3 * time.Second)
			shows(t, h, c.want...)
			h.Stop()
		}
	})
}

func TestHostSamplesTheJournalsUntilItCanReadThem(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		s.journal("OTHER", 1, "steps")
		var away atomic.Bool
		var samples atomic.Int32
		s.Fail(func(c featuretest.Call) error {
			if c.Key == string(rowOf("KEY", 1).Key(0)) {
				if samples.Add(1); away.Load() {
					return errBroker
				}
			}
			return nil
		})
		away.Store(true)
		h := s.Start("a", durable)
		s.Pass(time.Second)
		shows(t, h)
		h.Log.Expect(t, "could not check the key of the journals")
		away.Store(false)
		s.Pass(30 * time.Second)
		shows(t, h, wrongJournals)
		away.Store(true)
		s.Pass(30 * time.Second)
		shows(t, h, wrongJournals)
		away.Store(false)
		s.journal("KEY", 1, "steps")
		s.Pass(30 * time.Second)
		shows(t, h)
		s.Pass(time.Minute)
		checktest.Equal(t, "the samples", samples.Load(), 4)
	})
}

func TestCheckReadsTheJournalsOnlyForDurableHandlers(t *testing.T) {
	run(t, func(t *testing.T, s site) {
		s.journal("OTHER", 1, "steps")
		k := featuretest.Of[keys.Keys](s.Command("a"))
		plain, sidecar := map[string]config.Handler{"x": {}}, map[string]config.Handler{"x": {Durable: &config.Durable{}}}
		checktest.Equal(t, "the check of a plain handler", checktest.Must(k.Check(t.Context(), plain))(t), nil)
		checktest.Equal(t, "the check of a durable handler", checktest.Must(k.Check(t.Context(), sidecar))(t), []string{wrongJournals})
		keyless := featuretest.Of[keys.Keys](s.Command("b", noStore))
		checktest.Equal(t, "the check without a key", checktest.Must(keyless.Check(t.Context(), sidecar))(t), nil)
		for _, c := range []struct {
			bucket   string
			handlers map[string]config.Handler
		}{{journal.BucketName, sidecar}, {catalog.BucketName, sidecar}, {catalog.BucketName, plain}} {
			s.failIn(c.bucket)
			if _, err := k.Check(t.Context(), c.handlers); !errors.Is(err, errBroker) {
				t.Errorf("Check() while %s fails = %v, want the broker's error", c.bucket, err)
			}
		}
	})
}

func TestKeyIsInUseForDeploysAndDurableHandlers(t *testing.T) {
	plain, durable := map[string]config.Handler{"x": {}}, map[string]config.Handler{"x": {}, "y": {Durable: &config.Durable{}}}
	deploys := &config.Config{}
	deploys.Store.Handlers = true
	checktest.Equal(t, "in use without either, for deploys, for a configured handler and for a sidecar",
		[]bool{keys.InUse(&config.Config{Handlers: plain}, plain), keys.InUse(deploys, nil),
			keys.InUse(&config.Config{Handlers: durable}, nil),
			keys.InUse(&config.Config{}, durable)},
		[]bool{false, true, true, true})
}
