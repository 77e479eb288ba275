package history

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// The drivers of a site: for a broker that only one host uses, for a shared one, and for a shared one that keeps no values.
const alone, shared, bare = "memory", "shared", "bare"

func parse(t *testing.T, driver, text string) (*config.Config, error) {
	sharedKind, bareKind := memdriver.Kind, memdriver.Kind
	sharedKind.Name, sharedKind.Alone = shared, nil
	bareKind.Name, bareKind.Alone, bareKind.Values = bare, nil, false
	text = fmt.Sprintf("brokers.b.driver = %q\nqueues.q.broker = 'b'\n%s", driver, text)
	return config.Parse(filepath.Join(t.TempDir(), "config.toml"), []byte(text), os.LookupEnv,
		[]*drivers.Kind{&memdriver.Kind, &sharedKind, &bareKind}, Feature.Settings)
}

// site opens the feature without the rest of a host, so a test chooses the kind of broker and each run.
type site struct {
	*testing.T
	config *config.Config
	bucket *flakyBucket
	server *pgtest.Server // or nil
	owners ownership.Owners
	stores *fill.Board
}

type flakyBucket struct {
	feature.Bucket
	away atomic.Bool
}

func (b *flakyBucket) Get(ctx context.Context, key []byte) ([]byte, error) {
	if b.away.Load() {
		return nil, errors.New("the broker is away")
	}
	return b.Bucket.Get(ctx, key)
}

func newSite(t *testing.T, driver, text string) *site {
	broker := checktest.Must(memdriver.Open(t.Context(), memdriver.Options{Logger: slog.New(slog.DiscardHandler)}))(t)
	t.Cleanup(func() { check(t, broker.Close(context.Background())) })
	b := checktest.Must(broker.OpenBucket(t.Context(), drivers.BucketOptions{Name: membership.Bucket}))(t)
	return &site{T: t, config: checktest.Must(parse(t, driver, text))(t), bucket: &flakyBucket{Bucket: b.(feature.Bucket)}}
}

// siteWithDatabase returns a site whose broker keeps no values, and whose database has no tables yet.
func siteWithDatabase(t *testing.T) *site {
	server := pgtest.Shared(t)
	s := newSite(t, bare, fmt.Sprintf("history = { url = %q, schema = 'h' }", server.URL))
	s.server = server
	return s
}

func (s *site) migrated() *site {
	o, _ := OptionsOf(s.config)
	store := pghistory.New(o)
	defer store.Close()
	checktest.Must(store.Migrate(s.Context()))(s.T)
	return s
}

func (s *site) stored() string {
	return s.server.Query("SELECT string_agg(id, ' ' ORDER BY id) FROM h.runs")
}

// process is a host or a command.
type process struct {
	*History
	t      *testing.T
	part   feature.Part
	ledger *ledger.Ledger
	log    *checktest.Log
	// kill ends Part.Run, and stop also closes the feature.
	kill, stop func()
}

func (s *site) newLedger() *ledger.Ledger {
	l := checktest.Must(ledger.Open(s.Context(), ledger.Options{Path: filepath.Join(s.TempDir(), "ledger.db")}))(s.T)
	s.Cleanup(func() { check(s.T, l.Close(context.Background())) })
	return l
}

func (s *site) host(name string) *process {
	return s.open(name, &feature.Host{ID: "process of " + name}, s.newLedger())
}

// command returns a command that runs beside a ledger, which may be nil.
func (s *site) command(l *ledger.Ledger) *process { return s.open("command", nil, l) }

func (s *site) open(name string, host *feature.Host, l *ledger.Ledger) *process {
	p := &process{t: s.T, ledger: l, log: &checktest.Log{}, kill: func() {}}
	current := func() *config.Config { return s.config }
	p.part = checktest.Must(Feature.Open(s.Context(), &feature.Site{Name: name, Config: current, Log: p.log.Logger(), Host: host,
		Owners: s.owners, Stores: s.stores,
		Peers:  ask.Peers{Config: current, Fleets: map[string]*membership.Fleet{"b": nil}},
		Bucket: func(string, drivers.BucketOptions) feature.Bucket { return s.bucket },
		Lookup: func() peers.Lookup {
			return peers.Lookup{Config: current, Ledger: l, Peers: ask.Peers{Config: current}}
		}}))(s.T)
	p.History = p.part.Value.(*History)
	p.stop = sync.OnceFunc(func() {
		p.kill()
		check(s.T, p.part.Close(context.Background()))
	})
	s.Cleanup(p.stop)
	return p
}

func (p *process) start() *process {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.part.Run(ctx) }()
	p.kill = sync.OnceFunc(func() {
		cancel()
		check(p.t, <-ended)
	})
	return p
}

func success(id string) ledger.Row {
	return ledger.Row{ID: id, Queue: "q", Job: "j", Attempt: 1, Outcome: "success", Settlement: ledger.Acked, Finished: time.Now().UTC()}
}

func (p *process) record(rows ...ledger.Row) {
	for _, r := range rows {
		r.Worker = p.site.Name
		p.ledger.Record(r)
	}
	check(p.t, p.ledger.Flush(p.t.Context()))
}

// answer returns the ids of the runs of a filter, and what may be missing. asked are the other hosts that have answered.
func (p *process) answer(f ledger.Filter, asked ...string) (ids, missing []string) {
	p.t.Helper()
	all := checktest.Must(p.Join(p.t.Context(), f, func() (own ask.Gathered[ledger.Row], processes []string, err error) {
		for _, name := range asked {
			processes = append(processes, "process of "+name)
		}
		if p.ledger != nil {
			own.Items, err = p.ledger.Runs(p.t.Context(), f)
		}
		return own, processes, err
	}))(p.t)
	for _, r := range all.Items {
		ids = append(ids, r.ID)
	}
	return ids, all.Missing
}

func (p *process) lacks(f ledger.Filter, asked ...string) []string {
	p.t.Helper()
	_, missing := p.answer(f, asked...)
	return missing
}
