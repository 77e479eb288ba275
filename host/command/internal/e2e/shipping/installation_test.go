package shipping_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/modules"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// storeServer is a broker that hosts use as their store.
type storeServer struct {
	driver, url string
	peers       []string // of an embedded cluster, which has no url
	process     interface {
		Kill()
		Restart()
	}
}

func natsStore(s *natstest.Server) storeServer {
	return storeServer{driver: "nats", url: s.URL, process: s}
}

func redisStore(s *redistest.Server) storeServer {
	return storeServer{driver: "redis", url: s.URL, process: s}
}

func postgresStore(s *pgtest.Server) storeServer {
	return storeServer{driver: "postgres", url: s.URL, process: s}
}

// everyStore starts each kind of store.
var everyStore = map[string]func(*testing.T) storeServer{
	"embedded": func(t *testing.T) storeServer { return storeServer{driver: "embedded", peers: sitetest.TrioPeers(t)} },
	"nats":     func(t *testing.T) storeServer { return natsStore(natstest.Start(t)) },
	"redis":    func(t *testing.T) storeServer { return redisStore(redistest.Start(t, redistest.Killable)) },
	"postgres": func(t *testing.T) storeServer { return postgresStore(pgtest.Start(t)) },
}

// settings returns the broker's settings for host i. An embedded cluster takes a fourth host as a guest.
func (s storeServer) settings(i int) string {
	switch {
	case s.peers == nil:
		return fmt.Sprintf("driver = %q\nurl = %q", s.driver, s.url)
	case i < len(s.peers):
		return sitetest.TrioBroker(s.peers, i)
	}
	return fmt.Sprintf("driver = 'embedded'\npeers = ['%s']\nself = %q\nsecret = 'file:cluster.key'",
		strings.Join(s.peers, "', '"), embeddeddriver.Guest)
}

func (s storeServer) open(ctx context.Context) (drivers.Driver, error) {
	switch s.driver {
	case "nats":
		return natsdriver.Open(ctx, natsdriver.Options{URL: s.url})
	case "redis":
		return redisdriver.Open(ctx, redisdriver.Options{URL: s.url})
	case "postgres":
		return pgdriver.Open(ctx, pgdriver.Options{URL: s.url})
	}
	return embeddeddriver.Open(ctx, embeddeddriver.Options{Peers: s.peers, Self: embeddeddriver.Guest, Secret: sitetest.TrioSecret})
}

const installationConfig = `
drain = "300ms"
[brokers.b]
%s
[store]
handlers = true
key = "file:store.key"
[queues.q]
broker = "b"
lease = "5s"
retry = { max_attempts = 3, base = "50ms", max_stalls = 1000 }
[admin]
listen = "none"
[handlers.work]
config = { url = %[2]q }
http = { allow = [%[2]q], allow_private = ["127.0.0.1"] }
`

// installation is hosts that share a store. Their job "work" is a numbered module, which reports each run to the test.
type installation struct {
	t       *testing.T
	store   storeServer
	reports *httptest.Server
	members []*member

	mu   sync.Mutex
	runs map[string][]reportedRun // by payload
}

type reportedRun struct{ version, failures int }

// member is a host of an installation.
type member struct {
	*sitetest.Site
	process *sitetest.Process
}

func newInstallation(t *testing.T, store storeServer) *installation {
	in := &installation{t: t, store: store, runs: map[string][]reportedRun{}}
	in.reports = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var run reportedRun
		var payload string
		if _, err := fmt.Fscanf(r.Body, "G %d %d %s", &run.version, &run.failures, &payload); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest) // a kill can cut the body off
			return
		}
		in.mu.Lock()
		defer in.mu.Unlock()
		in.runs[payload] = append(in.runs[payload], run)
	}))
	t.Cleanup(in.reports.Close)
	return in
}

// add returns a new host that does not run yet. changes are pairs of old and new text for its configuration.
func (in *installation) add(changes ...string) *member {
	config := fmt.Sprintf(installationConfig, in.store.settings(len(in.members)), in.reports.URL)
	m := &member{Site: sitetest.New(in.t, strings.NewReplacer(changes...).Replace(config))}
	m.Write("store.key", "the key of all hosts in this test")
	m.Write("cluster.key", sitetest.TrioSecret)
	in.members = append(in.members, m)
	return m
}

// join adds a host, and starts it.
func (in *installation) join(changes ...string) *member {
	in.t.Helper()
	m := in.add(changes...)
	m.start()
	return m
}

// startThree starts three hosts together, because no host of a cluster is ready alone.
func (in *installation) startThree(changes ...string) {
	var starting sync.WaitGroup
	for range 3 {
		starting.Go(in.add(changes...).start)
	}
	starting.Wait()
	if in.t.Failed() {
		in.t.FailNow()
	}
}

func (m *member) start() { m.process = m.Start() }

func (m *member) restart() {
	m.T.Helper()
	m.process.Stop()
	m.start()
}

// The behaviours of a numbered module.
const (
	succeeds = 'G'
	traps    = 'T'
	loops    = 'L'
	retries  = 'A'
	givesUp  = 'P'
	rejects  = 'R'
)

// numbered returns a version of testdata/numbered.wat.
func numbered(t *testing.T, behaviour byte, version int) []byte {
	module := sitetest.TreeFile(t, "host/command/internal/e2e/shipping/testdata/numbered.wasm")
	return bytes.Replace(module, []byte("G 0000"), fmt.Appendf(nil, "%c %04d", behaviour, version), 1)
}

// withRandomSection makes a module larger by bytes that no store can compress.
func withRandomSection(module []byte, size int) []byte {
	section := make([]byte, size)
	rand.Read(section)
	copy(section, "\x03pad")
	return append(binary.AppendUvarint(append(module, 0), uint64(size)), section...)
}

func sha256Of(module []byte) string { return fmt.Sprintf("%x", sha256.Sum256(module)) }

// deploy deploys a module of a job, which must succeed.
func (m *member) deploy(job string, module []byte) {
	m.T.Helper()
	m.Write(job+".wasm", string(module))
	m.Must("deploy", job+".wasm", "--timeout", "1m")
}

// deploySays deploys a module of a job, and expects an exit status and parts of the output.
func (m *member) deploySays(job string, module []byte, status int, parts ...string) {
	m.T.Helper()
	m.Write(job+".wasm", string(module))
	m.Says("deploy --timeout 1m "+job+".wasm", status, parts...)
}

// serves expects that a module serves a job now.
func (m *member) serves(job string, module []byte) {
	m.T.Helper()
	if got := m.Handler(job); got.Digest != sha256Of(module) {
		m.T.Fatalf("job %s is served by %.12q (error %q), want %.12q", job, got.Digest, got.Error, sha256Of(module))
	}
}

// awaitServing waits until a module serves a job.
func (m *member) awaitServing(job string, module []byte) {
	m.T.Helper()
	want := sha256Of(module)
	hosttest.Eventually(m.T, sitetest.Patience, job+" to be served by "+want, func() bool { return m.Digest(job) == want })
}

// versions asks the host about the job "work". A host may fail to answer after a kill.
func (m *member) versions() (shipping.Versions, error) {
	ctx, cancel := context.WithTimeout(m.T.Context(), 10*time.Second)
	defer cancel()
	return m.Client().Shipping().Versions(ctx, "work")
}

// awaitProblem waits until `status` reports a problem of a job.
func (m *member) awaitProblem(job, text string) {
	m.T.Helper()
	hosttest.Eventually(m.T, sitetest.Patience, fmt.Sprintf("a problem of job %s with %q", job, text), func() bool {
		all, err := m.Client().Problems(m.T.Context())
		if err != nil {
			m.T.Fatal(err)
		}
		for _, p := range all {
			if p.Job == job && strings.Contains(p.Text, text) {
				return true
			}
		}
		return false
	})
	m.Says("status", sitetest.ExitNotFine, text)
}

func (in *installation) runsOf(payload string) []reportedRun {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.runs[payload])
}

// runsOn sends a message through a host, and expects that a version runs it.
func (in *installation) runsOn(m *member, version int) {
	in.t.Helper()
	payload := rand.Text()
	m.SendAll("q", []drivers.Message{{Job: "work", Payload: []byte(payload)}})
	hosttest.Eventually(in.t, sitetest.Patience, "a run of the message", func() bool { return len(in.runsOf(payload)) > 0 })
	if got := in.runsOf(payload)[0].version; got != version {
		in.t.Fatalf("version %d has run the message, want version %d", got, version)
	}
}

// rawBucket is a bucket of the store, opened with access to the broker but without the key.
type rawBucket struct {
	t *testing.T
	drivers.Bucket
}

func (in *installation) bucket(name string) rawBucket {
	in.t.Helper()
	d, err := in.store.open(in.t.Context())
	if err != nil {
		in.t.Fatal(err)
	}
	in.t.Cleanup(func() {
		if err := d.Close(context.Background()); err != nil {
			in.t.Logf("close the test's driver: %v", err)
		}
	})
	b, err := d.(drivers.KeyValue).OpenBucket(in.t.Context(), drivers.BucketOptions{Name: name})
	if err != nil {
		in.t.Fatal(err)
	}
	return rawBucket{in.t, b}
}

// get returns nil for a key without a value.
func (b rawBucket) get(key string) []byte {
	b.t.Helper()
	value, err := b.Get(b.t.Context(), []byte(key))
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		b.t.Fatal(err)
	}
	return value
}

func (b rawBucket) put(key string, value []byte) {
	b.t.Helper()
	if err := b.Put(b.t.Context(), []byte(key), value, 0); err != nil {
		b.t.Fatal(err)
	}
}

// keyList is an empty bucket that only notes which keys are written.
type keyList struct {
	drivers.Bucket
	mu   sync.Mutex
	keys []string
}

func (*keyList) Get(context.Context, []byte) ([]byte, error) { return nil, drivers.ErrNotFound }

func (l *keyList) Put(_ context.Context, key, _ []byte, _ time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keys = append(l.keys, string(key))
	return nil
}

// pieceKeys returns the keys of a module in the store. The first is that of the list of its pieces.
func pieceKeys(t *testing.T, module []byte) []string {
	var l keyList
	if err := pieces.Cut(module).Put(t.Context(), &l); err != nil {
		t.Fatal(err)
	}
	return l.keys
}

// awaitPieces waits until the store has all pieces of the kept modules, and no other piece of the gone ones.
func (in *installation) awaitPieces(kept, gone [][]byte) {
	in.t.Helper()
	wanted := map[string]bool{}
	for i, module := range slices.Concat(gone, kept) {
		for _, key := range pieceKeys(in.t, module) {
			wanted[key] = i >= len(gone)
		}
	}
	b := in.bucket(modules.BucketName)
	hosttest.Eventually(in.t, sitetest.Patience, "the store to have only the pieces of the kept versions", func() bool {
		for key, want := range wanted {
			if has := b.get(key) != nil; has != want {
				return false
			}
		}
		return true
	})
}
