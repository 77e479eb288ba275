package shipping_test

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// ownQueues changes a host's configuration so that its queue is not in the store.
var ownQueues = []string{"[store]", "[brokers.own]\ndriver = 'embedded'\n[store]\nbroker = 'b'", `broker = "b"`, `broker = "own"`}

func TestHostWithoutItsStore(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"nats", "redis", "postgres"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := newInstallation(t, everyStore[name](t))
			m := in.join(ownQueues...)
			m.ExpectOutage()
			m.deploy("work", numbered(t, succeeds, 1))
			in.store.process.Kill()
			in.runsOn(m, 1)
			in.store.process.Restart()
			m.process.Stop()

			missed := numbered(t, succeeds, 2)
			deployer := in.join(ownQueues...)
			deployer.deploy("work", missed)
			deployer.process.Stop()
			in.store.process.Kill()
			m.start()
			in.runsOn(m, 1)
			m.deploySays("work", numbered(t, succeeds, 3), sitetest.ExitUnreachable, "nothing was changed, because the store does not answer")
			in.runsOn(m, 1)

			in.store.process.Restart()
			m.awaitServing("work", missed)
			in.runsOn(m, 2)
		})
	}
}

// Each of these stores has less room than a module of 9 MiB needs.
var smallStores = map[string]func(*testing.T) *installation{
	"embedded with handlers_max": func(t *testing.T) *installation {
		in := newInstallation(t, everyStore["embedded"](t))
		in.startThree("[store]", "[store]\nhandlers_max = '2MiB'")
		return in
	},
	"nats account": func(t *testing.T) *installation {
		const account = "accounts { A { jetstream { max_file: 8M }, users: [{user: u, password: p}] } }\nno_auth_user: u"
		return withOneHost(t, natsStore(natstest.StartWith(t, natstest.Options{Config: account})))
	},
	"nats server": func(t *testing.T) *installation {
		limit := fmt.Sprintf("jetstream { max_file_store: 8M, store_dir: %q }", t.TempDir())
		return withOneHost(t, natsStore(natstest.StartWith(t, natstest.Options{Config: limit})))
	},
	"redis": func(t *testing.T) *installation {
		return withOneHost(t, redisStore(redistest.Start(t, "maxmemory 16mb")))
	},
	"postgres": func(t *testing.T) *installation {
		server := pgtest.Start(t, "autovacuum=off")
		server.UseSmallDisk(14 << 20)
		return withOneHost(t, postgresStore(server))
	},
}

func withOneHost(t *testing.T, store storeServer) *installation {
	in := newInstallation(t, store)
	in.join()
	return in
}

func TestFullStore(t *testing.T) {
	t.Parallel()
	for name, start := range smallStores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := start(t)
			m := in.members[0]
			first := numbered(t, succeeds, 1)
			m.deploy("work", first)
			large := withRandomSection(numbered(t, succeeds, 2), 9<<20)
			m.deploySays("work", large, sitetest.ExitNotFine, "the store has no room for this version of work", "keeps serving")
			in.awaitPieces([][]byte{first}, [][]byte{large})

			// PostgreSQL has room again after its next vacuum.
			bulky := []drivers.Message{{Job: "work", Payload: append([]byte("bulky "), large[:800<<10]...)}}
			hosttest.Eventually(t, sitetest.Patience, "room for a large message", func() bool {
				sent, err := m.Client().Send(t.Context(), "q", bulky)
				return err == nil && drivers.FirstError(sent) == nil
			})
			in.runsOn(m, 1)
			m.deploy("work", numbered(t, succeeds, 3))
			in.runsOn(m, 3)
		})
	}
}

// A server that messages have filled refuses even the first small write of a deploy.
func TestStoreFullOfMessages(t *testing.T) {
	t.Parallel()
	in := smallStores["nats server"](t)
	m := in.members[0]
	m.deploy("work", numbered(t, succeeds, 1))
	m.Must("pause", "q", "--here")
	filling := []drivers.Message{{Job: "work", Payload: append([]byte("bulky "), make([]byte, 500<<10)...)}}
	for range 20 { // the server refuses the last ones
		if _, err := m.Client().Send(t.Context(), "q", filling); err != nil {
			t.Log(err)
		}
	}
	second := numbered(t, succeeds, 2)
	m.deploySays("work", second, sitetest.ExitNotFine, "the store has no room for this version of work")
	m.Must("resume", "q", "--here")
	m.Idle()
	m.deploy("work", second)
}

func TestModuleOf100MiB(t *testing.T) {
	in := newInstallation(t, everyStore["nats"](t))
	deployer := in.join()
	follower := in.join()
	module := withRandomSection(numbered(t, succeeds, 1), 100<<20)
	deployer.deploy("work", module)
	follower.serves("work", module)
	deployer.process.Stop()
	in.runsOn(follower, 1)
}

func TestDeployedVersionWinsOverFile(t *testing.T) {
	t.Parallel()
	in := newInstallation(t, postgresStore(pgtest.Shared(t)))
	filed := in.add()
	hosttest.Install(t, filed.Plugin(""), "work", numbered(t, succeeds, 1))
	filed.start()
	in.runsOn(filed, 1)

	deployer := in.join()
	deployer.deploy("work", numbered(t, succeeds, 2))
	deployer.process.Stop()
	in.runsOn(filed, 2)
	filed.restart()
	in.runsOn(filed, 2)
	filed.Must("status")

	dropped := numbered(t, succeeds, 3)
	filed.Rename("work.wasm", dropped)
	filed.awaitProblem("work", "guesthand remove work --use-file")
	in.runsOn(filed, 2)
	filed.Must("remove", "work", "--use-file")
	filed.serves("work", dropped)
	in.runsOn(filed, 3)
	filed.Must("status")
}

func TestRemoveDeletesValuesAndModules(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"nats", "redis", "postgres"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := newInstallation(t, everyStore[name](t))
			m := in.join("[handlers.work]", "[handlers.keeper]\nkv = {}\n[handlers.work]")
			module := hosttest.Effects(t)
			m.deploy("keeper", module)
			m.SendAll("q", []drivers.Message{{Job: "keeper", Payload: []byte(hosttest.Op('p', "k", 0, "v"))}})
			values := in.bucket("keeper")
			hosttest.Eventually(t, sitetest.Patience, "the handler's value", func() bool { return values.get("k") != nil })

			m.Must("remove", "keeper", "--values")
			if got := values.get("k"); got != nil {
				t.Errorf("the value is %q after remove --values, want none", got)
			}
			in.awaitPieces(nil, [][]byte{module})
		})
	}
}
