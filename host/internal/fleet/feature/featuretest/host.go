package featuretest

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Host is a running host of a site. It stops when the test ends, after the check of package resttest.
type Host struct {
	*host.Host
	// Client calls the host's API with the token of [admin].
	Client
	Log *checktest.Log
	// Stop drains and closes the host. Start with the same name then finds its data directory.
	Stop func()

	site *Site
	name string
	api  *admin.Server
}

// Start starts a host, and waits until it has loaded its handlers. texts change the site's configuration for this host.
func (s *Site) Start(name string, texts ...string) *Host {
	t := s.T
	t.Helper()
	c := s.config(name, texts)
	if _, err := os.Stat(c.Data); err != nil {
		hosttest.ShareCache(t, c.Data)
		checktest.OK(t, "making the plug-in directory", os.MkdirAll(c.Plugins, 0o700))
		hosttest.Install(t, c.Plugins, "job", hosttest.Puppet(t))
		hosttest.Install(t, c.Plugins, "effects", hosttest.Effects(t))
	}
	h := &Host{Log: &checktest.Log{}, site: s, name: name}
	o := host.Options{Config: c, Logger: h.Log.Logger(), Version: "test"}
	o.Name, o.PollPlugins = name, true
	h.Host = checktest.Must(host.New(t.Context(), o))(t)
	h.api = admin.NewServer(h.Host, c.Admin, o.Logger)
	listener := newPipes()
	h.Client = Client{t: t, http: listener.client(), token: Env("ADMIN")}

	ctx, stop := context.WithCancel(context.Background())
	var running errgroup.Group
	running.Go(func() error { return h.Run(ctx) })
	running.Go(func() error { return h.api.Serve(ctx, listener) })
	h.Stop = sync.OnceFunc(func() {
		stop()
		if err := errors.Join(running.Wait(), h.Close(context.Background())); err != nil {
			t.Errorf("stopping host %s: %v", name, err)
		}
		s.checkFiles(c.Data)
		if t.Failed() {
			t.Logf("the log of host %s:\n%s", name, h.Log)
		}
	})
	t.Cleanup(h.Stop)
	s.watch(ctx, h)
	s.Until("host "+name+" is ready", func() bool { return strings.Contains(h.Log.String(), "msg=ready") })
	return h
}

// Configure reloads the host, with texts in place of the texts of Start.
func (h *Host) Configure(texts ...string) {
	h.t.Helper()
	checktest.OK(h.t, "reloading", errors.Join(h.TryConfigure(texts...)...))
}

// TryConfigure is Configure, but returns the errors of the reload.
func (h *Host) TryConfigure(texts ...string) []error {
	h.t.Helper()
	c := h.site.config(h.name, texts)
	_, _, errs := h.Reload(h.t.Context(), c)
	h.api.SetTokens(c.Admin)
	return errs
}

// Message returns a message for the handler "job", which does what the payload says. customer may be "".
func Message(id, customer, payload string) drivers.Message {
	m := drivers.Message{ID: id, Job: "job", Payload: []byte(payload), Headers: drivers.Header{}}
	if customer != "" {
		m.Headers.Set("Customer", customer)
	}
	return m
}

// Put sends messages to the queue "q".
func (h *Host) Put(ms ...drivers.Message) []drivers.Sent {
	h.t.Helper()
	sent, err := h.Send(h.t.Context(), "q", ms)
	checktest.OK(h.t, "sending", errors.Join(err, drivers.FirstError(sent)))
	return sent
}

// Ended waits until a message of the queue "q" has ended on any host, and returns its last run.
func (h *Host) Ended(id string) *ledger.Row {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), 10*time.Minute)
	defer cancel()
	row, err := h.End(ctx, "q", id)
	checktest.OK(h.t, "waiting for the end of message "+id, err)
	return row
}

// ProblemsOf returns the problems and notes of one kind that `status` shows.
func (h *Host) ProblemsOf(kind problems.ProblemKind) []problems.Problem {
	h.t.Helper()
	all := checktest.Must(h.Problems(h.t.Context()))(h.t)
	return slices.DeleteFunc(all, func(p problems.Problem) bool { return p.Kind != kind })
}

// Scrape returns the lines of the host's metrics that begin with a prefix.
func (h *Host) Scrape(prefix string) []string {
	return h.lines(h.Metrics(), prefix)
}

// Collect is Scrape for the feature.Part.Metrics alone, so it asks no broker for the state of its queues.
func (h *Host) Collect(prefix string) []string {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(h.Features().Metrics()...)
	return h.lines(promhttp.HandlerFor(registry, promhttp.HandlerOpts{}), prefix)
}

func (h *Host) lines(metrics http.Handler, prefix string) []string {
	page := httptest.NewRecorder()
	metrics.ServeHTTP(page, httptest.NewRequestWithContext(h.t.Context(), http.MethodGet, "/metrics", nil))
	return slices.DeleteFunc(strings.Split(page.Body.String(), "\n"), func(line string) bool { return !strings.HasPrefix(line, prefix) })
}

// DeployFor deploys a module as a customer's handler in a plan, and waits until this host serves it.
func (h *Host) DeployFor(plan, customer, job string, module []byte) {
	h.t.Helper()
	h.Form("POST /v1/handlers/"+job+"/versions?plan="+plan+"&customer="+customer, "module", string(module)).OK()
	h.site.Until("the handler "+job+" is loaded", func() bool {
		_, loaded := h.PayloadLimit("q", job)
		return loaded
	})
}
