// Package featuretest opens a feature on the memory broker, for the tests in the feature's own folder:
//
//	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
//		a, b := s.Start("a"), s.Start("b")
//		a.Call("POST /v1/customers/acme/pause", nil).OK()
//		paused := featuretest.Of[customers.Customers](b)
//	})
//
// The feature stands in a whole host, so it finds the other features that it uses. But the test starts no server and builds no guest,
// and the clock is that of package synctest. So a wait of minutes takes milliseconds.
//
// The hosts import the feature. So a test that uses this package must be in the package NAME_test.
package featuretest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/BurntSushi/toml"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
)

// defaults is the configuration to which a test adds its own keys.
const defaults = `
customer = "header:Customer"
drain = "1s"
admin = { listen = "127.0.0.1:7070", token = "env:ADMIN", deploy = true }
store = { broker = "b", key = "env:KEY", handlers = true }
brokers.b.driver = "memory"
queues.q = { broker = "b", retry = { max_attempts = 2, backoff = "fixed", delay = "1m" } }
handlers.effects.send = ["q"]
`

// Site is a memory broker that hosts share. It has the name "b" and the queue "q". Each host has two handlers in its plug-in
// directory: "job" is hosttest.Puppet, and "effects" is hosttest.Effects. The header Customer names a message's customer.
//
// A test can add a broker with one of these drivers: "second" is like the first broker, "alone" serves only one host, and "bare"
// keeps no values. "faulty" leads to the first broker, and obeys FailQueues.
type Site struct {
	T      *testing.T
	Broker *memdriver.Driver

	second *memdriver.Driver // for all other drivers
	text   string
	dir    string

	mu      sync.Mutex
	fault   func(Call) error
	failing []string // see FailQueues
}

// Run calls test in a synctest bubble with a new site. text has keys of the configuration, which add to the defaults or replace them.
// The value false removes a table or a text.
func Run(t *testing.T, text string, test func(*testing.T, *Site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		resttest.Of(t).SetPatience(restPatience)
		test(t, New(t, text))
	})
}

// New returns a site on the real clock, for a test that needs a server outside the process. Other tests use Run.
func New(t *testing.T, text string) *Site {
	t.Helper()
	s := &Site{T: t, text: text, dir: t.TempDir()}
	s.Broker, s.second = openBroker(t), openBroker(t)
	return s
}

// Env returns the value that the configuration finds for "env:NAME". Each name has another one.
func Env(name string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(name))) }

// config returns the configuration of the host with a name. Later texts replace the keys of earlier ones.
func (s *Site) config(name string, texts []string) *config.Config {
	s.T.Helper()
	all := map[string]any{}
	for _, text := range slices.Concat([]string{defaults, s.text}, texts) {
		var keys map[string]any
		checktest.OK(s.T, "reading the test's configuration", toml.Unmarshal([]byte(text), &keys))
		merge(all, keys)
	}
	getenv := func(name string) (string, bool) { return Env(name), true }
	text := checktest.Must(toml.Marshal(all))(s.T)
	return checktest.Must(config.Parse(filepath.Join(s.dir, name, "config.toml"), text, getenv, s.kinds(name)))(s.T)
}

func merge(into, from map[string]any) {
	for key, value := range from {
		old, wasTable := into[key].(map[string]any)
		if table, isTable := value.(map[string]any); isTable && wasTable {
			merge(old, table)
		} else if _, wasText := into[key].(string); (wasTable || wasText) && value == false {
			delete(into, key)
		} else {
			into[key] = value
		}
	}
}

// Command returns the operations of a command that runs while the host with this name does not.
func (s *Site) Command(name string, texts ...string) *host.Operations {
	s.T.Helper()
	c, log := s.config(name, texts), slog.New(slog.DiscardHandler)
	brokers := host.NewBrokers(c, drivers.OpenOptions{Worker: name, Logger: log}, drivers.QueueOptions{SendOnly: true})
	o := host.NewOperations(c, brokers, nil)
	s.T.Cleanup(func() {
		o.Close()
		checktest.OK(s.T, "closing the brokers", brokers.Close(context.Background()))
	})
	return o
}

// Of returns the feature.Part.Value of type *T of a host or a command.
func Of[T any](in interface{ Features() feature.Parts }) *T { return feature.Of[T](in.Features()) }

// Until waits for a condition, for at most ten minutes of the test's clock.
func (s *Site) Until(what string, ok func() bool) {
	s.T.Helper()
	hosttest.Eventually(s.T, 10*time.Minute, what, ok)
}

// Pass lets time pass in a bubble, and waits until the hosts have done all that is due.
func (s *Site) Pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
