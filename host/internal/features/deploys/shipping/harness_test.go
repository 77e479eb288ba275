package shipping_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

const patience = time.Minute

// lettered returns a module whose result is "version " and the letter.
func lettered(t *testing.T, letter byte) []byte {
	wasm := checktest.Must(os.ReadFile(filepath.Join(hosttest.Root(), "host/internal/config/plugindir/testdata/version.wasm")))(t)
	return bytes.Replace(wasm, []byte("version A"), append([]byte("version "), letter), 1)
}

// fleet is some hosts with their store.
type fleet struct {
	t              *testing.T
	shared         bool
	key            string // of the hosts that start next; "" is the usual one
	oldKey         string // of the hosts that start next
	leftover       string // what the queues have of any job
	plans          string // of the hosts that start next
	board, modules shippingtest.Bucket
	mu             sync.Mutex
	living         []*host
}

// inBothModes runs a test without and with [store] handlers.
func inBothModes(t *testing.T, test func(*testing.T, *fleet)) {
	for name, shared := range map[string]bool{"files": false, "store": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, &fleet{t: t, shared: shared})
		})
	}
}

type host struct {
	*shipping.Shipper
	t       *testing.T
	fleet   *fleet
	dir     string
	log     checktest.Log
	stores  fill.Board
	cleared chan string
	started sync.Map // has each job that was charged for a start
	config  atomic.Pointer[config.Config]
	old     atomic.Bool // it announces what the release before it did
	stop    func()
}

func (f *fleet) join(settings string) *host { return f.start(f.t.TempDir(), settings) }

func (h *host) restart(settings string) *host {
	h.stop()
	return h.fleet.start(h.dir, settings)
}

func (f *fleet) start(dir, settings string) *host {
	t := f.t
	t.Helper()
	h := &host{t: t, fleet: f, dir: dir, cleared: make(chan string, 10)}
	text := settings + "\n[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\n"
	c := checktest.Must(config.Parse(filepath.Join(dir, "config.toml"), []byte(text), os.LookupEnv, []*drivers.Kind{&memdriver.Kind}))(t)
	c.Store = config.Store{Key: config.Secret(cmp.Or(f.key, "the key of all hosts")), Handlers: f.shared}
	c.Store.OldKeys[0] = config.Secret(f.oldKey)
	c.Plans = plansOf(t, f.plans)
	h.config.Store(c)
	checktest.OK(t, "making the plug-in directory", os.MkdirAll(c.Plugins, 0o700))
	e := checktest.Must(engine.New(engine.Options{Logger: h.log.Logger()}))(t)
	h.Shipper = checktest.Must(shipping.Open(t.Context(), shipping.Options{ID: rand.Text(), Name: filepath.Base(dir),
		Plugins: plugindir.Options{Dir: c.Plugins, Engine: e, Config: h.config.Load, Logger: h.log.Logger(),
			OnCPU: func(of *config.Handler, _ time.Duration) { h.started.Store(of.Job, true) },
			Still: 50 * time.Millisecond, Poll: 50 * time.Millisecond},
		Stores: &h.stores, Leftover: func(context.Context, string) (string, error) { return f.leftover, nil },
		Bucket: f.bucket, Peers: h.peers, ClearValues: func(_ context.Context, job, bucket string) error { h.cleared <- cmp.Or(bucket, job); return nil }}))(t)
	if err := h.Sync(t.Context()); err != nil {
		t.Logf("Sync(): %v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- h.Run(ctx) }()
	h.stop = sync.OnceFunc(func() {
		f.mu.Lock()
		f.living = slices.DeleteFunc(f.living, func(other *host) bool { return other == h })
		f.mu.Unlock()
		cancel()
		checktest.OK(t, "Run()", <-ended)
		h.Close()
		checktest.OK(t, "closing the engine", e.Close(context.Background()))
	})
	t.Cleanup(h.stop)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.living = append(f.living, h)
	return h
}

func (f *fleet) bucket(o drivers.BucketOptions) cas.ReadBucket {
	if o.Name == catalog.BucketName {
		return &f.board
	}
	return &f.modules
}

func (h *host) peers(context.Context) (all []shipping.Peer, err error) {
	h.fleet.mu.Lock()
	defer h.fleet.mu.Unlock()
	for _, other := range h.fleet.living {
		if other != h {
			peer := other.Peer()
			peer.Answers = !other.old.Load()
			all = append(all, peer)
		}
	}
	return all, nil
}

func (h *host) file(name string) string { return filepath.Join(h.dir, "plugins", name) }

// drop puts a module into the plug-in directory, and waits until it serves.
func (h *host) drop(letter byte) {
	h.t.Helper()
	hosttest.Install(h.t, h.file(""), "job", lettered(h.t, letter))
	h.await(letter)
}

func (h *host) try(letter byte, u shipping.Upload) (shipping.Change, error) {
	u.Job = "job"
	u.Module = bytes.NewReader(lettered(h.t, letter))
	return h.Deploy(h.t.Context(), u)
}

func (h *host) deploy(letter byte) shipping.Change {
	h.t.Helper()
	return checktest.Must(h.try(letter, shipping.Upload{Token: "ci", Label: "label " + string(letter)}))(h.t)
}

func (h *host) canary(letter byte, rules record.Rules) shipping.Change {
	h.t.Helper()
	return checktest.Must(h.try(letter, shipping.Upload{Canary: &rules}))(h.t)
}

func (h *host) rollBack(version string) {
	h.t.Helper()
	checktest.Must(h.Rollback(h.t.Context(), "job", shipping.Name{Any: version}, "ops"))(h.t)
}

func (h *host) versions() shipping.Versions {
	h.t.Helper()
	return checktest.Must(h.Versions(h.t.Context(), "job"))(h.t)
}

// letter returns the letter of the version that serves, or 0.
func (h *host) letter() byte {
	p, _ := h.Plugins.Acquire("job")
	if p == nil {
		return 0
	}
	defer p.Release()
	output := p.Module().Run(&engine.Call{Input: engine.Input{Job: "job"}}).Output
	return output[len(output)-1]
}

func (h *host) await(letter byte) {
	h.t.Helper()
	hosttest.Eventually(h.t, patience, fmt.Sprintf("version %q to serve", letter), func() bool { return h.letter() == letter })
}

// settled waits until no host is loading, and returns the states and reasons.
func (h *host) settled() string {
	h.t.Helper()
	var states []string
	hosttest.Eventually(h.t, patience, "all hosts to follow", func() bool {
		states = nil
		for _, s := range h.versions().Hosts {
			states = append(states, strings.TrimSpace(string(s.State)+" "+s.Why))
		}
		return !slices.ContainsFunc(states, func(s string) bool { return strings.HasPrefix(s, "loading") })
	})
	return strings.Join(states, ", ")
}

func (h *host) timeout() time.Duration { return h.Plugins.Handlers()["job"].Timeout }

func wantError(t *testing.T, what string, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("%s failed with %v, want %q with %q", what, err, kind, text)
	}
}

func errorOf[T any](_ T, err error) error { return err }
