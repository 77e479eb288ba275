package fleet_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Random sends, repeats, cancellations, failures, replays, follow-ups, cohorts, repeated ids, results and kills
// meet every mix of a handler's features. After
// each round the database must agree with the model in guarantees_model_test.go.
//
// The seed decides what the test does, but not how the hosts interleave. GUESTHAND_TEST_SEED sets it.
func TestGuarantees(t *testing.T) {
	t.Parallel()
	seed, rounds, brokers := uint64(1), 3, []string{"redis"}
	if sitetest.Soak() {
		seed, rounds = rand.Uint64(), 30
		brokers = append(brokers, "embedded", "nats", "postgres")
	}
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("GUESTHAND_TEST_SEED"), fmt.Sprint(seed)), 10, 64)
	if err != nil {
		t.Fatalf("GUESTHAND_TEST_SEED: %v", err)
	}
	for _, broker := range brokers {
		t.Run(broker, func(t *testing.T) {
			t.Parallel()
			t.Logf("GUESTHAND_TEST_SEED=%d", seed)
			w := newModelWorld(t, broker, seed)
			for round := 1; round <= rounds && !t.Failed(); round++ {
				w.playRound()
				w.check(round)
				t.Logf("after round %d: %v", round, w.counts)
			}
		})
	}
}

const (
	modelKeys  = 6 // for each handler
	modelTurns = 3 // in a round
)

// The limit of the relay makes it send a key's follow-up messages in the order of its commits.
const modelConfig = `
%s
[admin]
listen = "none"
[store]
key = "file:store.key"
[databases.main]
url = %q
pool = 4
[queues.q]
broker = "b"
concurrency = 8
lease = "5s"
retry = { max_attempts = 10, base = "200ms", max_stalls = 1000 }
jobs = { %s }
[handlers.relay]
sql = { database = "main", transaction = true }
limits = [{ running = 1, key = "json:/key" }]
send = ["q"]
[handlers.opener]
sql = "main"
send = ["q"]
%s`

// modelWorld is hosts that run model.js, with their database and the model.
type modelWorld struct {
	t        *testing.T
	random   *rand.Rand
	db       *pgtest.Server
	handlers []string
	sites    []*sitetest.Site
	hosts    []*sitetest.Process // by site
	counts   map[string]int      // of what has happened
	cohort   string              // of this round

	mu   sync.Mutex // held by ServeHTTP, and while the keys get changes
	keys []*modelKey
}

// newModelWorld starts two hosts, or one if it is its own broker.
func newModelWorld(t *testing.T, broker string, seed uint64) *modelWorld {
	w := &modelWorld{t: t, random: rand.New(rand.NewPCG(seed, 0)), db: pgtest.Shared(t), handlers: []string{"relay", "opener"},
		counts: map[string]int{}}
	w.db.Exec("CREATE TABLE writes (key int, version int, step text, seen int); CREATE TABLE closed (counts text); " +
		"CREATE TABLE opened (cohort text)")
	source := httptest.NewServer(w)
	t.Cleanup(source.Close)
	var routes []string
	var tables strings.Builder
	for _, mix := range modelMixes() {
		name := mix.handler()
		w.handlers = append(w.handlers, name)
		routes = append(routes, fmt.Sprintf("'%[1]s.a' = %[1]q, '%[1]s.b' = %[1]q", name))
		fmt.Fprintf(&tables, "[handlers.%s]\n%sconfig = { source = %q }\n%s", name, mix.toml, source.URL, sitetest.Allowing(source))
		for i := range modelKeys {
			w.keys = append(w.keys, &modelKey{modelMix: mix, number: len(w.keys), relayed: i%3 == 0, last: map[string]*modelChange{}})
		}
	}
	config := fmt.Sprintf(modelConfig, sitetest.EveryBroker[broker].Start(t), w.db.URL, strings.Join(routes, ", "), &tables)
	w.addHost(config)
	if broker != "embedded" {
		w.addHost(config)
	}
	return w
}

func (w *modelWorld) addHost(config string) {
	s := sitetest.New(w.t, config)
	s.Write("store.key", "sixteen or more random characters")
	s.DatabaseHandler("model.js", w.handlers...)
	s.Must("migrate")
	w.sites = append(w.sites, s)
	w.hosts = append(w.hosts, s.Start())
	for _, name := range w.handlers {
		s.AwaitLoaded(name)
	}
}

// ServeHTTP tells a run the current version of its key, or lets it fail.
func (w *modelWorld) ServeHTTP(answer http.ResponseWriter, r *http.Request) {
	var key, version int
	if _, err := fmt.Sscanf(r.URL.Path, "/%d/%d", &key, &version); err != nil {
		w.t.Errorf("a request for %s: %v", r.URL, err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	changes := w.keys[key].changes
	answer.WriteHeader(cmp.Or(changes[version].failure, http.StatusOK))
	fmt.Fprint(answer, len(changes)-1)
	changes[version].failure = 0
}

// playRound ends with an empty queue. It kills a host after one of its turns, or when the messages that had to wait run.
func (w *modelWorld) playRound() {
	killAt := w.random.IntN(2 * modelTurns)
	w.openCohort()
	w.sendOpeners()
	for i := range modelTurns {
		turn, s := w.nextTurn(), w.sites[w.random.IntN(len(w.sites))]
		w.send(s, turn.early)
		for _, id := range turn.cancels {
			w.cancel(s, id)
		}
		w.send(s, turn.sends)
		w.counts["sent"] += len(turn.early) + len(turn.sends)
		if i == killAt {
			w.kill()
		}
		hosttest.Eventually(w.t, 3*sitetest.Patience, "the commits of the relay", w.relayed)
	}
	w.sealCohort()
	if killAt >= modelTurns {
		w.drainTo(w.random.IntN(len(w.keys)))
		w.kill()
	}
	w.drainTo(0)
}

func (w *modelWorld) nextTurn() *modelTurn {
	w.mu.Lock()
	defer w.mu.Unlock()
	turn := &modelTurn{Rand: w.random, active: map[*modelKey]bool{}}
	for _, k := range w.keys {
		for range w.random.IntN(3) {
			modelActions[w.random.IntN(len(modelActions))](k, turn)
		}
	}
	return turn
}

func (w *modelWorld) cancel(s *sitetest.Site, id string) {
	switch _, err := s.Client().Cancel(w.t.Context(), "q", id); {
	case err == nil:
		w.counts["cancelled"]++
	case !strings.HasPrefix(err.Error(), host.ErrNotCancelled.Error()) && !errors.Is(err, drivers.ErrNotFound): // else it has ended
		w.t.Fatalf("cancel %s: %v", id, err)
	}
}

func (w *modelWorld) kill() {
	i := w.random.IntN(len(w.hosts))
	w.hosts[i].Kill()
	w.hosts[i] = w.sites[i].Start()
	w.counts["kills"]++
}

// relayed reports whether the relay has committed all that it was sent.
func (w *modelWorld) relayed() bool {
	w.readWrites()
	return !slices.ContainsFunc(w.keys, func(k *modelKey) bool {
		return k.relayed && slices.ContainsFunc(k.changes, func(c *modelChange) bool { return c.writes["relay"] == 0 })
	})
}

// drainTo replays the dead letters, until the queue has at most so many messages.
func (w *modelWorld) drainTo(depth int) {
	s := w.sites[0]
	letters, err := s.Client().Dead(w.t.Context(), "q")
	if err != nil {
		w.t.Fatal(err)
	}
	hosttest.Eventually(w.t, 3*sitetest.Patience, fmt.Sprint("a queue of ", depth), func() bool {
		drained := !slices.ContainsFunc(w.sites, func(s *sitetest.Site) bool {
			q := s.Queue("q")
			return q.Error != "" || max(q.Depth, q.Here) > depth
		})
		dead := s.Dead("q")
		for _, l := range dead {
			if !strings.Contains(l.Reason, "the test wants a dead letter") {
				w.t.Fatalf("message %s of %s is a dead letter: %s", l.ID, l.Job, l.Reason)
			}
			if err := letters.ReplayDead(w.t.Context(), l.Entry); err != nil {
				w.t.Fatal(err)
			}
			w.counts["replayed"]++
		}
		return drained && len(dead) == 0
	})
}

// readWrites moves the committed rows into the model.
func (w *modelWorld) readWrites() {
	for row := range strings.Lines(w.db.Query("DELETE FROM writes RETURNING concat_ws(' ', key, version, step, seen)")) {
		var key, version, seen int
		var step string
		if _, err := fmt.Sscan(row, &key, &version, &step, &seen); err != nil {
			w.t.Fatalf("row %q: %v", row, err)
		}
		c := w.keys[key].changes[version]
		c.writes[step]++
		c.seen = max(c.seen, seen)
		w.counts["writes"]++
	}
}

func (w *modelWorld) check(round int) {
	w.readCohort()
	w.readWrites()
	w.readResults()
	w.checkOpeners()
	for _, k := range w.keys {
		for _, promise := range modelPromises {
			for _, broken := range promise(k) {
				w.t.Errorf("round %d, key %d of %s (relayed: %t): %s, after: %s",
					round, k.number, k.handler(), k.relayed, broken, strings.Join(k.history, ", "))
			}
		}
		k.endRound()
	}
}
