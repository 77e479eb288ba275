package brokerwatch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/restores"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

var errDown = errors.New("the broker is down")

// broker is the driver and the queue of a host. Only the methods below are implemented.
type broker struct {
	drivers.Driver
	shippingtest.Bucket

	mu       sync.Mutex
	eviction string
	dead     int
	bound    int
	counts   int // how often it was asked for them
	err      error
}

func (b *broker) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *broker) Ping(context.Context) (err error) {
	b.change(func() { err = b.err })
	return err
}

func (b *broker) Eviction(context.Context) (text string, err error) {
	b.change(func() { text, err = b.eviction, b.err })
	return text, err
}

type queue struct {
	drivers.Queue
	b *broker
}

func (q queue) Info() drivers.Info { return drivers.Info{DeadMax: q.b.bound} }

func (q queue) Counts(context.Context) (n drivers.Counts, err error) {
	q.b.change(func() { q.b.counts, n.Dead, err = q.b.counts+1, q.b.dead, q.b.err })
	return n, err
}

// newSite returns a host with the queue "q" at the broker "b". text has more of the configuration.
func newSite(t *testing.T, b *broker, text string) (*feature.Site, *checktest.Log) {
	text = "brokers.b.driver = 'values'\nqueues.q.broker = 'b'\n" + text
	c := checktest.Must(config.Parse("config.toml", []byte(text), os.LookupEnv, []*drivers.Kind{{Name: "values", Values: true}}))(t)
	log := &checktest.Log{}
	return &feature.Site{Config: func() *config.Config { return c }, Log: log.Logger(), Stores: &fill.Board{},
		Lists: &sharedlist.Set{RestoreCounter: func(string) *restores.Counter { return restores.New(&b.Bucket, log.Logger()) }},
		Queue: func(context.Context, string) (drivers.Queue, error) { return queue{b: b}, nil },
		Host:  &feature.Host{Broker: func(context.Context, string) (drivers.Driver, error) { return b, nil }}}, log
}

func start(t *testing.T, s *feature.Site) feature.Part {
	part := checktest.Must(open(t.Context(), s))(t)
	var running sync.WaitGroup
	running.Go(func() {
		if err := part.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	synctest.Wait()
	return part
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func texts(all []problems.Problem) (list []string) {
	for _, p := range all {
		list = append(list, string(p.Kind)+": "+p.Text)
	}
	return list
}

func TestRestoreIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broker{}
		site, log := newSite(t, b, "")
		part := start(t, site)
		pass(5 * time.Second)
		backup := b.Snapshot()
		checktest.Equal(t, "the stored restore counter", string(backup["pulse"]),
			`{"born":"2000-01-01T00:00:00Z","beats":2,"at":"2000-01-01T00:00:05Z","before":"2000-01-01T00:00:00Z"}`)
		pass(5 * time.Second)
		log.Expect(t, "")
		for _, tc := range []struct {
			values map[string][]byte
			want   string
		}{
			{backup, "has gone back to its state of about 2000-01-01T00:00:05Z; " +
				"send again what was sent to it from then until 2000-01-01T00:00:15Z"},
			{map[string][]byte{},
				"has lost all its data, or is older than its hosts; send again what was sent to it from then until 2000-01-01T00:01:15Z"},
		} {
			b.Restore(tc.values)
			pass(time.Minute)
			checktest.Equal(t, "the problems", texts(part.Problems(nil)), []string{"restored: broker b " + tc.want + ", and has not succeeded"})
			checktest.Equal(t, "the lines in the log", strings.Count(log.String(), `ERROR msg="the broker has lost data"`), 1)
			log.Expect(t, tc.want)
		}
	})
}

func TestOnlyAnOptionalCounterRests(t *testing.T) {
	for _, tc := range []struct {
		optional, worked bool
		away             error
		want             int
	}{{false, false, nil, 12}, {true, false, errDown, 12}, {true, false, nil, 1}, {true, true, nil, 4}} {
		synctest.Test(t, func(t *testing.T) {
			var b shippingtest.Bucket
			log, requests := &checktest.Log{}, 0
			p := &beater{Counter: restores.New(&b, nil), optional: tc.optional, log: log.Logger()}
			if tc.worked {
				checktest.OK(t, "Beat()", p.Beat(t.Context()))
			}
			b.Hook(func(string, string) error { requests++; return errDown })
			failures := 0
			for range 12 {
				if errors.Is(p.look(t.Context(), func(context.Context) error { return tc.away }), errDown) {
					failures++
				}
				time.Sleep(lookEvery)
			}
			checktest.Equal(t, fmt.Sprintf("the requests and errors in a minute with %+v", tc), []int{requests, failures},
				[]int{tc.want, tc.want})
			log.Expect(t, map[bool]string{true: "a restore of it would go unnoticed"}[tc.want == 1])
		})
	}
}

func TestEvictionIsAProblemWhileItIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broker{}
		site, log := newSite(t, b, "brokers.store.driver = 'values'\nstore.broker = 'store'")
		part := start(t, site)
		both := []string{"eviction: broker b: it evicts", "eviction: broker store: it evicts"}
		for _, tc := range []struct {
			eviction string
			err      error
			want     []string
		}{{"it evicts", nil, both}, {"", errDown, both}, {"", nil, nil}} {
			b.change(func() { b.eviction, b.err = tc.eviction, tc.err })
			pass(15 * time.Second)
			checktest.Equal(t, fmt.Sprintf("the problems with %+v", tc), slices.Sorted(slices.Values(texts(part.Problems(nil)))), tc.want)
			log.Expect(t, map[error]string{errDown: "could not look at the settings of broker b"}[tc.err])
		}
	})
}

func TestRefusedCounterIsToldFromABrokerThatIsAway(t *testing.T) {
	for away, want := range map[error]bool{nil: true, errDown: false} {
		synctest.Test(t, func(t *testing.T) {
			b := &broker{err: away}
			b.Hook(func(string, string) error { return errDown })
			site, log := newSite(t, b, "brokers.store.driver = 'values'\nstore.broker = 'store'")
			start(t, site)
			checktest.Equal(t, "the host warns of a refusal", strings.Contains(log.String(), "would go unnoticed"), want)
		})
	}
}

func TestDroppedLettersAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, hosts := &broker{dead: 5, bound: 10}, stagetest.New(t, "", "")
		site, _ := newSite(t, b, "")
		part := start(t, site)
		settle := func(end stage.End, finished bool) {
			a := hosts.Attempt(drivers.Delivery{})
			a.SetEnd(end)
			a.Finished = finished
			part.Stages[0].Settled(a)
		}
		for _, tc := range []struct {
			died            int
			wait            time.Duration
			err             error
			counts, dropped int
		}{
			{0, time.Minute, nil, 1, 0},
			{1, time.Second, nil, 2, 0},
			{1, 14 * time.Second, nil, 2, 0}, // the count is fresh, and there is room
			{0, time.Second, nil, 3, 0},
			{3, time.Second, nil, 3, 0},
			{2, time.Second, nil, 4, 2},
			{3, time.Second, errDown, 5, 2},
			{0, time.Second, nil, 6, 5},
			{0, time.Minute, nil, 6, 5},
		} {
			b.change(func() { b.dead, b.err = min(b.dead+tc.died, b.bound), tc.err })
			settle(stage.Success(), true)
			settle(stage.DeadLetter("why"), false)
			for range tc.died {
				settle(stage.DeadLetter("why"), true)
			}
			pass(tc.wait)
			counts, dropped := 0, 0
			b.change(func() { counts = b.counts })
			for _, p := range site.Stores.Problems() {
				dropped += p.Count
			}
			checktest.Equal(t, fmt.Sprintf("the counts and the drops after %+v", tc), []int{counts, dropped}, []int{tc.counts, tc.dropped})
		}
	})
}

func TestSizeOfTheDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broker{dead: 5, bound: 10}
		site, _ := newSite(t, b, "queues.q.dead.max = 8")
		l := newLetters(site, "q")
		size := func() drivers.BucketSize { b.dead++; return checktest.Must(l.measure(t.Context()))(t) }
		checktest.Equal(t, "the first size", size(), drivers.BucketSize{Keys: 6, MaxKeys: 8})
		time.Sleep(15*time.Second - 1)
		checktest.Equal(t, "the letters while the count is fresh", size().Keys, 6)
		time.Sleep(time.Nanosecond)
		checktest.Equal(t, "the letters after that", size().Keys, 8)
		l.died.Add(1)
		checktest.Equal(t, "the letters after a death", size().Keys, 9)

		b.bound = 0
		for range 2 {
			l.died.Add(100)
			checktest.OK(t, "look()", l.look(t.Context()))
		}
		checktest.Equal(t, "the counts and the problems without a bound", []int{b.counts, len(site.Stores.Problems())}, []int{4, 0})
	})
}

func TestCommandWatchesNothing(t *testing.T) {
	checktest.Equal(t, "the part", checktest.Must(open(t.Context(), &feature.Site{}))(t), feature.Part{})
}
