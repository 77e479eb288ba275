package fleet_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const cohortKillConfig = `%s
[admin]
listen = "none"
[databases.main]
url = %q
pool = 4
[queues.q]
broker = "b"
concurrency = 4
%s
retry = { max_attempts = 10, base = "50ms", max_stalls = 1000 }
[handlers.work]
sql = { database = "main", transaction = true }
send = ["q"]
`

// Three hosts are killed while members are added and run. The counts are exact, and the closing message writes one row, after
// those of all members. `make soak-cohorts` runs the full size.
func TestCohortUnderKills(t *testing.T) {
	t.Parallel()
	members, kills, brokers := 600, 3, []string{"postgres"}
	if sitetest.Soak() {
		brokers = []string{"embedded", "redis", "postgres", "rabbitmq"}
		if !testing.Short() {
			members, kills = 20_000, 30
		}
	}
	for _, broker := range brokers {
		t.Run(broker, func(t *testing.T) {
			f := newKilledFleet(t, broker)
			f.insist("opening", func(ctx context.Context) (err error) {
				f.cohort, err = f.sites[0].Client().OpenCohort(ctx, host.NewCohort{Queue: "q", Key: "k", Then: drivers.Message{Job: "work"}})
				return err
			})
			for i := range kills {
				part := host.NewMembers{Key: fmt.Sprint(i), Seal: i == kills-1}
				for n := i * members / kills; n < (i+1)*members/kills; n++ {
					part.Messages = append(part.Messages, drivers.Message{Job: "work", Payload: fmt.Append(nil, n)})
				}
				f.addAndKill(part, i%3 == 1)
			}
			f.check(members)
		})
	}
}

type killedFleet struct {
	t      *testing.T
	db     *pgtest.Server
	sites  [3]*sitetest.Site
	hosts  [3]*sitetest.Process
	cohort host.Cohort
}

func newKilledFleet(t *testing.T, driver string) *killedFleet {
	f := &killedFleet{t: t, db: pgtest.Shared(t)}
	f.db.Exec("CREATE TABLE members (n int); CREATE TABLE closed (counts text, members int)")
	broker, lease := sitetest.EveryBroker[driver].Start(t), `lease = "5s"`
	var peers []string
	switch driver {
	case "embedded":
		peers = sitetest.TrioPeers(t)
	case "rabbitmq":
		broker += strings.Replace(sitetest.EveryBroker["redis"].Start(t), "brokers.b", "brokers.s", 1) + "[store]\nbroker = 's'"
		lease = ""
	}
	for i := range f.sites {
		if peers != nil {
			broker = "[brokers.b]\n" + sitetest.TrioBroker(peers, i)
		}
		f.sites[i] = sitetest.New(t, fmt.Sprintf(cohortKillConfig, broker, f.db.URL, lease))
		f.sites[i].Write("cluster.key", sitetest.TrioSecret)
		f.sites[i].DatabaseHandler("cohort.js", "work")
	}
	f.sites[0].Must("migrate")
	var starting sync.WaitGroup // no host of a cluster is ready alone
	for i, s := range f.sites {
		starting.Go(func() { f.hosts[i] = s.Start() })
	}
	starting.Wait()
	return f
}

// insist repeats a request, which a cluster may fail after a kill.
func (f *killedFleet) insist(what string, request func(context.Context) error) {
	f.t.Helper()
	hosttest.Eventually(f.t, 3*sitetest.Patience, what, func() bool {
		ctx, cancel := context.WithTimeout(f.t.Context(), 30*time.Second)
		defer cancel()
		err := request(ctx)
		if err != nil {
			f.t.Logf("%s: %v", what, err)
		}
		return err == nil
	})
}

func (f *killedFleet) await(what string, reached func(host.Cohort) bool) {
	f.t.Helper()
	hosttest.Eventually(f.t, 5*sitetest.Patience, what, func() bool {
		c, err := f.sites[0].Client().Cohort(f.t.Context(), f.cohort.ID)
		if err != nil {
			f.t.Logf("%s: %v", what, err)
			return false
		}
		f.cohort = c
		return reached(c)
	})
}

// addAndKill adds members through a host and kills it: if early, as soon as they are counted, and else when some have ended.
func (f *killedFleet) addAndKill(part host.NewMembers, early bool) {
	f.await("the counts", func(host.Cohort) bool { return true })
	victim, before := rand.N(len(f.hosts)), f.cohort
	client := f.sites[victim].Client()
	var adding sync.WaitGroup
	defer adding.Wait()
	adding.Go(func() {
		f.insist("adding", func(ctx context.Context) error {
			_, err := client.AddMembers(ctx, before.ID, part)
			return err
		})
	})
	ended := 1 + rand.N(len(part.Messages)/2)
	f.await("progress", func(c host.Cohort) bool {
		return c.Total >= before.Total+len(part.Messages) && (early || c.Succeeded >= before.Succeeded+ended)
	})
	f.hosts[victim].Kill()
	f.t.Logf("killed host %d at %+v", victim, f.cohort.Counts)
	f.hosts[victim] = f.sites[victim].Start()
}

// check compares the end with what cohort.js does.
func (f *killedFleet) check(members int) {
	total, dead, sum := members+members/10, members/50, 0
	for n := range members {
		if n%50 != 2 {
			sum += n
		}
		if n%20 == 3 {
			sum -= 2*n + 1
		}
	}
	f.await("the end", func(c host.Cohort) bool { return !c.Ended.IsZero() })
	hosttest.Eventually(f.t, 3*sitetest.Patience, "the closing row and an empty queue", func() bool {
		return f.db.Query("SELECT count(*) FROM closed") != "0" && f.sites[0].Depth("q") == 0
	})
	got := f.db.Query("SELECT concat_ws(' ', counts, members, (SELECT count(*) || ' ' || count(DISTINCT n) FROM members)) FROM closed")
	if want := fmt.Sprintf("done %d %d %d %d %[2]d %[2]d %[2]d", total, total-dead, dead, sum); got != want {
		f.t.Errorf("state, total, succeeded, dead, sum of results, rows at the closing, rows, distinct rows:\n%s, want\n%s", got, want)
	}
	letters := map[string]bool{}
	for _, l := range f.sites[0].Dead("q") {
		letters[l.ID] = true
	}
	if len(letters) != dead {
		f.t.Errorf("%d members have a dead letter, want %d", len(letters), dead)
	}
}
