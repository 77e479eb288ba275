package brokers_test

import (
	"context"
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

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver/rabbittest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// lockedBrokers start a broker with the user app. accept makes it take only one password, and ends all its connections.
var lockedBrokers = map[string]func(t *testing.T) (url string, accept func(password string)){
	"nats": func(t *testing.T) (string, func(string)) {
		dir := t.TempDir()
		write := func(password string) {
			text := fmt.Sprintf("authorization { timeout: 30, user: app, password: %q }\n", password)
			noError(t, os.WriteFile(filepath.Join(dir, "login.conf"), []byte(text), 0o600))
		}
		write("none yet")
		s := natstest.StartWith(t, natstest.Options{Config: "include ../" + filepath.Base(dir) + "/login.conf"})
		return s.URL, func(password string) {
			write(password)
			s.Restart()
		}
	},
	"redis": func(t *testing.T) (string, func(string)) {
		s := redistest.Start(t, "user app on ~* &* +@all")
		c := redis.NewClient(&redis.Options{Addr: s.Addr})
		t.Cleanup(func() { noError(t, c.Close()) })
		return s.URL, func(password string) {
			noError(t, c.Do(t.Context(), "acl", "setuser", "app", "resetpass", ">"+password).Err())
			noError(t, c.Do(t.Context(), "client", "kill", "user", "app").Err())
		}
	},
	"postgres": func(t *testing.T) (string, func(string)) {
		s := pgtest.Start(t)
		s.Exec("COPY (VALUES ('host all postgres all trust'), ('host all all all scram-sha-256')) TO '" + s.Query("SHOW hba_file") + "'")
		s.Exec("CREATE ROLE app LOGIN SUPERUSER")
		return s.URL, func(password string) {
			s.Exec("ALTER ROLE app PASSWORD '" + password + "'")
			s.Restart()
		}
	},
	"rabbitmq": func(t *testing.T) (string, func(string)) {
		n := rabbittest.Start(t, rabbittest.Options{})
		noError(t, n.Ctl(t.Context(), "add_user", "app", "none yet"))
		noError(t, n.Ctl(t.Context(), "set_permissions", "app", ".*", ".*", ".*"))
		return n.URL, func(password string) {
			noError(t, n.Ctl(t.Context(), "change_password", "app", password))
			noError(t, n.Ctl(t.Context(), "close_all_connections", "a new password"))
		}
	},
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const passwordConfig = `
[brokers.b]
driver = %q
url = %q
user = "app"
password = "file:%s/data/password"
[queues.q]
broker = "b"
lease = "5s"
retry = { max_attempts = 3, base = "50ms" }
[admin]
listen = "none"
`

// mount replaces a password as Kubernetes does: it turns a link to a new folder.
func mount(t *testing.T, dir, text string) {
	folder, link := t.TempDir(), filepath.Join(dir, "new")
	noError(t, errors.Join(os.WriteFile(filepath.Join(folder, "password"), []byte(text), 0o600),
		os.Symlink(folder, link), os.Rename(link, filepath.Join(dir, "data"))))
}

// countedLoad sends pairs of messages to a host, and remembers the confirmed ones.
type countedLoad struct {
	confirmed sync.Map // by id
	count     atomic.Int64
}

func (l *countedLoad) run(ctx context.Context, client *admin.Client, name string) {
	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(100 * time.Millisecond):
		}
		ms := make([]drivers.Message, 2)
		for j := range ms {
			ms[j] = drivers.Message{ID: fmt.Sprintf("%s-%d-%d", name, i, j), Job: "puppet", Payload: []byte("sleep 200")}
		}
		results, err := client.Send(ctx, "q", ms)
		for j := range results {
			if err == nil && results[j].Err == nil {
				l.confirmed.Store(ms[j].ID, true)
				l.count.Add(1)
			}
		}
	}
}

// Two hosts go on through a new password, whether the broker or their file gets it first. No confirmed message is lost.
func TestPasswordChanges(t *testing.T) {
	t.Parallel()
	for driver, start := range lockedBrokers {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			url, accept := start(t)
			secrets := t.TempDir()
			accept("word-one")
			mount(t, secrets, "word-one\n")
			ctx, stop := context.WithCancel(t.Context())
			var sending sync.WaitGroup
			defer sending.Wait()
			defer stop()
			var sites [2]*sitetest.Site
			var hosts [2]*sitetest.Process
			var loads [2]countedLoad
			for i := range sites {
				sites[i] = sitetest.New(t, fmt.Sprintf(passwordConfig, driver, url, filepath.ToSlash(secrets)))
				sites[i].ExpectOutage()
				sites[i].Puppet("puppet")
				hosts[i] = sites[i].Start()
				client := sites[i].Client()
				sending.Go(func() { loads[i].run(ctx, client, fmt.Sprint("host", i)) })
			}
			flows := func() {
				t.Helper()
				for i := range loads {
					before := loads[i].count.Load()
					hosttest.Eventually(t, sitetest.Patience, "confirmed messages", func() bool { return loads[i].count.Load() >= before+10 })
				}
			}
			refused := func() {
				t.Helper()
				for _, s := range sites {
					hosttest.Eventually(t, sitetest.Patience, "a refused login", func() bool {
						text, err := s.Get("/v1/problems")
						return err == nil && (strings.Contains(text, "password") || strings.Contains(text, "uthorization"))
					})
				}
			}
			flows()
			accept("word-two")
			refused()
			mount(t, secrets, "\ufeffword-two\r\n")
			flows()

			mount(t, secrets, "word-three")
			accept("word-two")
			refused()
			accept("word-three")
			flows()

			mount(t, secrets, "") // as while it is being written
			accept("word-three")
			flows()
			mount(t, secrets, "word-three")
			stop()
			sending.Wait()

			missing := map[string]bool{}
			for i := range loads {
				loads[i].confirmed.Range(func(id, _ any) bool { missing[id.(string)] = true; return true })
			}
			hosttest.Eventually(t, sitetest.Patience, fmt.Sprintf("a success of each of %d messages", len(missing)), func() bool {
				for _, s := range sites {
					for _, r := range s.Runs("--outcome", "success", "-n", "1000") {
						delete(missing, r.ID)
					}
				}
				for id := range missing { // on a slow machine, there are more runs than one list has
					succeeded := func(s *sitetest.Site) bool { return len(s.Runs("--outcome", "success", "--id", id)) > 0 }
					if !slices.ContainsFunc(sites[:], succeeded) {
						return false
					}
					delete(missing, id)
				}
				return true
			})
			for i, s := range sites {
				if out := s.Must("reload"); strings.Contains(out, "restart") {
					t.Errorf("reload says %q, want no restart", out)
				}
				hosts[i].Stop()
				if leaks := hosts[i].Find(1, "word-t"); len(leaks) > 0 {
					t.Errorf("the log has a password: %s", leaks[0])
				}
			}
		})
	}
}

// Each host's status notes what another host has not applied yet, and still exits with 0.
func TestStatusNotesChanges(t *testing.T) {
	t.Parallel()
	config := "trust_sidecars = true\n" + sitetest.EveryBroker["redis"].Start(t) +
		"[queues.q]\nbroker = 'b'\n[admin]\nlisten = 'none'\ntoken = 'file:token'\n"
	changed, other := sitetest.New(t, config), sitetest.New(t, config)
	for _, s := range []*sitetest.Site{changed, other} {
		s.Write("token", "word-one")
		s.Write("secret", "word-one")
		s.Write("plugins/puppet.toml", "secrets = { S = 'file:../secret' }")
		s.Puppet("puppet")
		s.Start()
	}
	other.AwaitHosts(2)
	notes := func(want string) {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, "the notes "+want, func() bool {
			var got []string
			for _, p := range sitetest.Lines[host.Problem](t, other.Must("status", "--json")) {
				got = append(got, fmt.Sprintf("%s on %d: %s", p.Kind, len(p.Workers), p.Text))
			}
			return strings.Join(got, "\n") == want
		})
	}
	notes("")
	changed.Write("token", "word-two")
	changed.Write("secret", "word-two")
	notes("config on 1: a change of admin.token, a secret of the sidecar puppet.toml is not in force yet; run guesthand reload")
	changed.Says("status", 0, "no problems\n\nnote: a change of admin.token")
	if text, err := changed.Get("/metrics"); err != nil || strings.Contains(text, "guesthand_problems{") {
		t.Errorf("the metrics count a note as a problem, or fail: %v", err)
	}
	changed.Write("config.toml", "memory = '1GiB'\n"+config)
	changed.Says("reload", 0, "applied: admin.token", "needs a restart: memory")
	notes("config on 1: a change of memory is not in force yet; restart the host")
}
