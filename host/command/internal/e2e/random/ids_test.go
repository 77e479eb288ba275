package random_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const idsEach = 25 // from each package in each message

// collector takes lines with a package and an id. A package in brackets has one id for each message.
type collector struct {
	sync.Mutex
	messages int
	ids      map[string]map[string]bool
}

func (c *collector) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	c.Lock()
	defer c.Unlock()
	c.messages++
	for lines := bufio.NewScanner(r.Body); lines.Scan(); {
		name, id, _ := strings.Cut(lines.Text(), " ")
		if c.ids[name] == nil {
			c.ids[name] = map[string]bool{}
		}
		c.ids[name][id] = true
	}
}

func (c *collector) has(messages int) bool {
	c.Lock()
	defer c.Unlock()
	return c.messages >= messages
}

func build(t *testing.T, s *sitetest.Site, language string) {
	switch language {
	case "go":
		s.Put("ids.wasm", sitetest.BuildGoHandler(t, "../random/go"))
	case "python":
		s.PythonHandlers("../../random/python/ids.py", sitetest.Provided(t, "GUESTHAND_TEST_RANDOM_PIP"), "ids")
	default:
		packages := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_RANDOM_NPM"), "node_modules")
		if err := os.Symlink(packages, filepath.Join(s.Dir, "node_modules")); err != nil {
			t.Fatal(err)
		}
		s.Write("ids.js", string(sitetest.Testdata(t, "random/javascript/ids.js")))
		s.Must("build", "ids.js", "-o", s.Plugin("ids.wasm"), "--no-start")
	}
}

// The handler is durable, because then both hosts have the same image. That is the worst case. Before each round but the
// first, the hosts unload it, so it wakes from the image on their disks.
func TestIDsNeverRepeat(t *testing.T) {
	messages, rounds := 20, 2
	if sitetest.Soak() {
		messages, rounds = 100_000/idsEach, 10
	}
	for language, packages := range map[string]int{"go": 10, "javascript": 13, "python": 9} {
		t.Run(language, func(t *testing.T) {
			got := &collector{ids: map[string]map[string]bool{}}
			server := httptest.NewServer(got)
			defer server.Close()
			config := "loaded = 1\n" + sitetest.TCPQueue + fmt.Sprintf(`[store]
key = "file:store.key"
[handlers.ids]
durable = true
memory = "256MiB"
concurrency = 4
config = { COLLECTOR = %q, EACH = "%d" }
http = { allow = [%[1]q], allow_private = ["127.0.0.1"] }
`, server.URL, idsEach)
			sites := []*sitetest.Site{sitetest.New(t, config), sitetest.New(t, config)}
			for _, s := range sites {
				s.Write("store.key", "sixteen or more random characters")
				s.Put("other.wasm", hosttest.Noop(t))
			}
			build(t, sites[0], language)
			if err := os.Link(sites[0].Plugin("ids.wasm"), sites[1].Plugin("ids.wasm")); err != nil {
				t.Fatal(err)
			}
			var hosts []*sitetest.Process
			for _, s := range sites {
				hosts = append(hosts, s.Start())
				s.AwaitLoaded("ids")
			}
			for round := range rounds {
				for _, s := range sites {
					if round > 0 {
						s.MakeIdle("ids", "other")
					}
					s.SendAll("q", slices.Repeat([]drivers.Message{{Job: "ids"}}, messages/rounds/len(sites)))
				}
				hosttest.Eventually(t, 100*sitetest.Patience, "the messages to report", func() bool {
					for _, host := range hosts {
						if warned := host.Find(1, "must start an instance", "register_at_fork", "dead-letter"); len(warned) > 0 {
							t.Fatalf("the host warns: %s", warned)
						}
					}
					return got.has((round + 1) * messages / rounds)
				})
			}
			for _, host := range hosts {
				host.Stop()
				starts := host.Count("the module starts")
				if starts != 1 {
					t.Errorf("the module has started %d times, want once", starts)
				}
			}
			got.check(t, packages, messages)
		})
	}
}

// Each message gets another instance. Reused ones come from the image.
func TestIDsOfSharedInstances(t *testing.T) {
	const messages = 3
	modes := []string{"reuse"}
	if sitetest.Soak() {
		modes = append(modes, "worker")
	}
	for language, packages := range map[string]int{"javascript": 13, "python": 9} {
		for _, mode := range modes {
			t.Run(mode+" "+language, func(t *testing.T) {
				got := &collector{ids: map[string]map[string]bool{}}
				server := httptest.NewServer(got)
				defer server.Close()
				s := sitetest.New(t, sitetest.TCPQueue+fmt.Sprintf(`[handlers.ids]
config = { COLLECTOR = %q, EACH = "%d" }
instances = %q
recycle = 1
random_at_start = ["bson/src/objectid.ts:52"] # where its counter begins
memory = "256MiB"
http = { allow = [%[1]q], allow_private = ["127.0.0.1"] }
`, server.URL, idsEach, mode))
				build(t, s, language)
				host := s.Start()
				s.AwaitLoaded("ids")
				if why := s.Handler("ids").InstancesWhy; strings.Contains(why, "starts for itself") {
					t.Fatal(why)
				}
				for range messages {
					s.SendAndWait("ids", "{}")
				}
				host.Stop()
				got.check(t, packages, messages)
			})
		}
	}
}

func (c *collector) check(t *testing.T, packages, messages int) {
	c.Lock()
	defer c.Unlock()
	if len(c.ids) != packages {
		t.Errorf("ids of %d packages, want %d", len(c.ids), packages)
	}
	for name, ids := range c.ids {
		want := messages * idsEach
		if strings.HasPrefix(name, "(") {
			want = messages
		}
		if len(ids) != want {
			t.Errorf("%s: %d different ids, want %d", name, len(ids), want)
		}
	}
}

// The operator allows what the warning names, and a package cannot hide behind the one that draws for it.
func TestDrawerIsNamed(t *testing.T) {
	s := sitetest.New(t, sitetest.TCPQueue)
	for name, source := range map[string]string{
		"dice":    "\nexports.roll = () => crypto.randomUUID();",
		"@my/ids": "exports.prefix = require('dice').roll();",
	} {
		if err := os.MkdirAll(filepath.Join(s.Dir, "node_modules", name), 0o700); err != nil {
			t.Fatal(err)
		}
		s.Write("node_modules/"+name+"/index.js", source)
	}
	s.Write("job.js", "import { prefix } from '@my/ids';\nexport default () => prefix;")
	const allow = `random_at_start = ["@my/ids"]`
	s.Must("build", "job.js", "-o", "job.wasm")
	why := func() string {
		return sitetest.Lines[sitetest.Inspection](t, s.Must("inspect", "job.wasm", "--json"))[0].NoImage
	}
	if got := why(); !strings.Contains(got, "@my/ids (@my/ids/index.js:1) through dice (dice/index.js:2)") || !strings.HasSuffix(got, allow) {
		t.Errorf("the reason is %q", got)
	}
	s.Write("config.toml", sitetest.TCPQueue+"[handlers.job]\n"+allow)
	if got := why(); got != "" {
		t.Errorf("with %s: %s", allow, got)
	}
}
