package features_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	public "github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func init() { features.All = append(features.All, tallyFeature) }

// tallyFeature uses each part of the contract. It counts finished messages, stores the id of the last one, and complains of too many.
var tallyFeature = feature.Feature{
	Settings: config.Settings{Key: "tally", Descriptions: `tally = "Counts messages."` + "\n" + `"tally.most" = "Too many."`,
		Defaults: func(c *config.Config) { config.Keep(c, "tally", &tallySettings{maximum: 100}) },
		Read: func(n config.Node, c *config.Config) {
			n.Table(config.Fields{"most": config.Integer(&config.Own[tallySettings](c, "tally").maximum, 0, 1000)})
		},
		Check: func(n config.Node, c *config.Config) {
			if config.Own[tallySettings](c, "tally").maximum == 13 {
				n.Key("most").Fail("is unlucky")
			}
		}},
	Routes: []api.Route{{Pattern: "GET /v1/queues/{queue}/tally", Roles: api.Read, Reach: api.InQueue, Handle: feature.Handle((*tally).last),
		Operation: api.Operation{ID: "getTally", Summary: "The last message", Answer: api.Started{}}}},
	Errors: []api.Error{{Err: errNoneYet, Code: "none_yet", Status: http.StatusTooEarly}},
	Open:   openTally,
}

var errNoneYet = errors.New("no message has ended")

type tallySettings struct{ maximum int }

type tally struct {
	bucket feature.Bucket
	ended  atomic.Int64
	steps  chan string
}

func openTally(_ context.Context, s *feature.Site) (feature.Part, error) {
	t := &tally{bucket: s.Bucket("b", drivers.BucketOptions{Name: "guesthand.tally"}), steps: make(chan string, 3)}
	maximum := config.Own[tallySettings](s.Config(), "tally").maximum
	count := stage.Stage{Settled: func(a *stage.Attempt) {
		if err := t.bucket.Put(context.Background(), []byte(a.Queue.Name), []byte(a.ID), 0); err == nil {
			t.ended.Add(1)
		}
	}}
	if maximum == 0 { // a second stage that chooses the version
		count.Work = func(context.Context, *stage.Attempt, stage.Steps) *stage.Answer { return nil }
	}
	return feature.Part{Value: t, Stages: []stage.Stage{count},
		Serve:  func(ctx context.Context) { <-ctx.Done(); t.steps <- "served" },
		Run:    func(ctx context.Context) error { <-ctx.Done(); t.steps <- "ran"; return ctx.Err() },
		Close:  func(context.Context) error { t.steps <- "closed"; return nil },
		Reload: func(context.Context) []error { return []error{errors.New("the tally is reloaded")} },
		Problems: func(map[string]error) []problems.Problem {
			if t.ended.Load() < int64(maximum) {
				return nil
			}
			return []problems.Problem{problems.New("tally", "q", "", "too many messages", time.Time{})}
		},
		Metrics: prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "guesthand_tally"}, func() float64 { return float64(t.ended.Load()) }),
	}, nil
}

func (t *tally) last(r *api.Request) (any, error) {
	id, err := t.bucket.Get(r.Context(), []byte(r.PathValue("queue")))
	if errors.Is(err, drivers.ErrNotFound) {
		err = errNoneYet
	}
	return api.Started{ID: string(id)}, err
}

var kinds = []*drivers.Kind{&memdriver.Kind}

func parse(dir, more string) (*config.Config, error) {
	text := `plugins = "."
brokers.b.driver = "memory"
queues.q.broker = "b"
queues.other.broker = "b"
admin.tokens.all = { token = "env:all", roles = ["read"] }
admin.tokens.sender = { token = "env:sender", roles = ["send"] }
admin.tokens.other = { token = "env:other", roles = ["read"], queues = ["other"] }
` + more
	return public.Parse(filepath.Join(dir, "config.toml"), []byte(text), func(name string) (string, bool) { return name, true }, kinds)
}

func TestTheSettingsOfAFeature(t *testing.T) {
	schema := string(checktest.Must(public.Schema(kinds))(t))
	if !strings.Contains(schema, `"description": "Too many."`) {
		t.Error("the schema lacks the feature's setting")
	}
	for more, want := range map[string]string{
		"tally.most = 13": "config.toml:8: tally.most: is unlucky", "tally.mots = 1": "tally.mots: unknown key", "taly.most = 1": "tally",
	} {
		if _, err := parse("", more); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse() with %s = %v, want an error with %q", more, err, want)
		}
	}
	usual, changed := checktest.Must(parse("", ""))(t), checktest.Must(parse("", "tally.most = 1"))(t)
	checktest.Equal(t, "the default", config.Own[tallySettings](usual, "tally").maximum, 100)
	_, restart := public.Diff(usual, changed)
	checktest.Equal(t, "the keys that need a restart", restart, []string{"tally"})
}

func TestASecondStageWithWorkIsRefused(t *testing.T) {
	c := checktest.Must(parse(t.TempDir(), "tally.most = 0"))(t)
	_, err := host.New(t.Context(), host.Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
	if err == nil || !strings.Contains(err.Error(), "two stages have the function Work") {
		t.Errorf("New() = %v, want it to refuse the stage", err)
	}
}

func TestAFeatureInAHost(t *testing.T) {
	dir, log := t.TempDir(), &checktest.Log{}
	c := checktest.Must(parse(dir, "tally.most = 1"))(t)
	hosttest.Install(t, dir, "job", hosttest.Puppet(t))
	h := checktest.Must(host.New(t.Context(), host.Options{Config: c, Logger: log.Logger()}))(t)
	listener := checktest.Must(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error, 2)
	go func() { stopped <- h.Run(ctx) }()
	go func() { stopped <- admin.NewServer(h, c.Admin, log.Logger()).Serve(ctx, listener) }()
	resttest.Of(t).Watch(resttest.Host{Name: "with the tally", Service: resttest.Until(ctx, h), Log: log.String})
	expect := func(token, path string, status int, text string) {
		t.Helper()
		r := checktest.Must(http.NewRequestWithContext(ctx, http.MethodGet, "http://"+listener.Addr().String()+path, nil))(t)
		r.Header.Set("Authorization", "Bearer "+token)
		r.Close = true
		res := checktest.Must(http.DefaultClient.Do(r))(t)
		defer res.Body.Close()
		if answer := string(checktest.Must(io.ReadAll(res.Body))(t)); res.StatusCode != status || !strings.Contains(answer, text) {
			t.Errorf("GET %s with token %s = %d %.300s, want %d with %s", path, token, res.StatusCode, answer, status, text)
		}
	}

	expect("all", "/v1/queues/q/tally", http.StatusTooEarly, `"code":"none_yet"`)
	checktest.Must(h.Send(ctx, "q", []drivers.Message{{ID: "first", Job: "job", Payload: []byte("0")}}))(t)
	own := feature.Of[tally](h.Features())
	hosttest.Eventually(t, time.Minute, "the end of the message", func() bool { return own.ended.Load() == 1 })
	keys, _, err := own.bucket.ListKeys(ctx, []byte("q"), "", 0)
	checktest.Equal(t, "the listed keys", fmt.Sprintf("%s, %v", keys, err), "[q], <nil>")
	expect("all", "/v1/queues/q/tally", http.StatusOK, `{"id":"first"}`)
	expect("sender", "/v1/queues/q/tally", http.StatusForbidden, "needs the role read")
	expect("other", "/v1/queues/q/tally", http.StatusForbidden, "is limited to other")
	expect("all", "/v1/openapi.json", http.StatusOK, `"operationId":"getTally"`)
	expect("all", "/v1/problems", http.StatusOK, "too many messages")
	expect("all", "/metrics", http.StatusOK, "guesthand_tally 1\n")
	_, _, errs := h.Reload(ctx, c)
	checktest.Equal(t, "the errors of a reload", fmt.Sprint(errs), "[the tally is reloaded]")

	resttest.Of(t).End()
	stop()
	checktest.OK(t, "the stop", errors.Join(<-stopped, <-stopped, h.Close(t.Context())))
	ends := slices.Sorted(slices.Values([]string{<-own.steps, <-own.steps}))
	checktest.Equal(t, "the steps", append(ends, <-own.steps), []string{"ran", "served", "closed"})
}
