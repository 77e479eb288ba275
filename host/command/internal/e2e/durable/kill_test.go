package durable_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Hosts are killed at random moments. No request is repeated once its answer is stored. A soak kills the brokers too,
// and each kill hits handlers in all languages. GUESTHAND_KILLS sets the number of kills for each broker.
func TestDurableUnderKill(t *testing.T) {
	t.Parallel()
	kills, brokers, lease := 4, []string{"embedded", "nats"}, `"10s"`
	modules := map[string][]byte{}
	if sitetest.Soak() {
		kills, brokers, lease = 250, append(brokers, "redis", "postgres"), `"3s"`
		modules = ordersInOtherLanguages(t)
	}
	if n, err := strconv.Atoi(os.Getenv("GUESTHAND_KILLS")); err == nil {
		kills = n
	}
	jobs := append(slices.Collect(maps.Keys(modules)), "order", "order")
	handler := sitetest.DurableConfig[strings.Index(sitetest.DurableConfig, "[handlers.order]"):strings.Index(sitetest.DurableConfig, "[admin]")]
	handlers := ""
	for job := range modules {
		handlers += strings.Replace(handler, "order", job, 1)
	}
	for _, name := range brokers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			shop := sitetest.NewShop(t, "charge reserve save pack label mail", func(http.ResponseWriter, *http.Request) {
				time.Sleep(rand.N(30 * time.Millisecond)) // some requests are in flight at any moment
			})
			broker, crash := crashingBroker(t, name)
			s := sitetest.NewDurableSite(t, broker, shop, `"10s"`, lease, "concurrency = 4", "concurrency = 16",
				"max_attempts = 3", "max_attempts = 20", "[admin]", handlers+"[admin]")
			for job, wasm := range modules {
				hosttest.Install(t, filepath.Join(s.Dir, "plugins"), job, wasm)
			}
			p := s.Start()
			defer func() {
				if t.Failed() {
					t.Logf("%+v\n%s", s.Queue("q"), strings.Join(p.Find(50, `"ERROR"`, `"WARN"`), "\n"))
				}
			}()
			for k := range kills {
				hosttest.Eventually(t, 5*sitetest.Patience, "all handlers to load", func() bool { return p.Count("plugin loaded") > len(modules) })
				one := sendOrders(s, jobs, k)
				hosttest.Eventually(t, 5*sitetest.Patience, one+" to begin", func() bool { return shop.Called(one) != "" })
				time.Sleep(rand.N(120 * time.Millisecond)) // at any moment; there is no condition to wait for
				if sitetest.Soak() && crash != nil && rand.N(2) == 0 {
					crash()
					continue
				}
				p.Kill()
				p = s.Start()
			}
			client := s.Client()
			hosttest.Eventually(t, 10*sitetest.Patience, "the queue to be empty", func() bool {
				qs, err := client.Queues(t.Context())
				return err == nil && qs[0].Error == "" && qs[0].Depth+qs[0].Here == 0
			})
			p.Stop()
			if d := s.Dead("q"); len(d) != 0 {
				t.Errorf("%d dead letters, the first: %s", len(d), d[0].Reason)
			}
			t.Logf("%d kills; requests in flight that were repeated: %v", kills, checkOrders(shop, t, kills*len(jobs)))
		})
	}
}

// crashingBroker starts a broker. crash kills it and starts it again; it is nil for a broker inside the host.
func crashingBroker(t *testing.T, driver string) (config string, crash func()) {
	var url string
	var server interface {
		Kill()
		Restart()
	}
	switch driver {
	case "nats":
		s := natstest.Start(t)
		url, server = s.URL, s
	case "redis":
		s := redistest.Start(t, redistest.Killable)
		url, server = s.URL, s
	case "postgres":
		s := pgtest.Start(t)
		url, server = s.URL, s
	default:
		return sitetest.Embedded, nil
	}
	return fmt.Sprintf("[brokers.b]\ndriver = %q\nurl = %q\n", driver, url), func() {
		server.Kill()
		server.Restart()
	}
}

// sendOrders sends an order for each job as soon as the broker is back, and returns one of them.
func sendOrders(s *sitetest.Site, jobs []string, round int) string {
	var ms []drivers.Message
	for i, job := range jobs {
		order := fmt.Sprintf("%s-%d-%d", job, round, i)
		ms = append(ms, drivers.Message{Job: job, ID: order, Key: order, Payload: []byte(order)})
	}
	client := s.Client()
	hosttest.Eventually(s.T, sitetest.Patience, "the broker to take orders", func() bool {
		sent, err := client.Send(s.T.Context(), "q", ms)
		return err == nil && drivers.FirstError(sent) == nil
	})
	return ms[rand.N(len(ms))].ID
}

// checkOrders checks that n orders have made their five requests. It returns how many were repeated, by job.
func checkOrders(s *sitetest.Shop, t *testing.T, n int) map[string]int {
	s.Check(t)
	s.Mu.Lock()
	defer s.Mu.Unlock()
	repeated := map[string]int{}
	for order, calls := range s.Calls {
		job, _, _ := strings.Cut(order, "-")
		repeated[job] += len(calls) - 5
		if got := slices.Compact(slices.Clone(calls)); len(got) != 5 {
			t.Errorf("%s: %v", order, calls)
		}
	}
	if len(s.Calls) != n {
		t.Errorf("%d orders, want %d", len(s.Calls), n)
	}
	return repeated
}

// ordersInOtherLanguages builds testdata/orders, and returns the modules by job. It skips the test without the compilers.
func ordersInOtherLanguages(t *testing.T) map[string][]byte {
	const (
		c    = " --target=wasm32-wasi --sysroot=/usr -O2 order.c"
		rust = " --edition 2021 -O -C strip=symbols --crate-type cdylib order.rs"
	)
	read := func(file string) []byte {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	build := func(commands ...string) []byte { // the first that works
		out, errs := filepath.Join(t.TempDir(), "order.wasm"), ""
		for _, command := range commands {
			words := append(strings.Fields(command), "-o", out)
			c := exec.Command(words[0], words[1:]...)
			c.Dir = "testdata/orders"
			text, err := c.CombinedOutput()
			if err == nil {
				return read(out)
			}
			errs += fmt.Sprintf("%s: %v\n%s", command, err, text)
		}
		t.Skipf("this needs clang and rustc for WASI:\n%s", errs)
		return nil
	}
	return map[string][]byte{
		"javascript": guest.JavaScript("order.js", read("testdata/orders/order.js")),
		"c":          build("clang-19 -mexec-model=reactor"+c, "clang -mexec-model=reactor"+c),
		"command":    build("clang-19 -DCOMMAND"+c, "clang -DCOMMAND"+c),
		"rust":       build("rustc --target wasm32-wasip1"+rust, "/usr/bin/rustc --target wasm32-wasi"+rust),
	}
}
