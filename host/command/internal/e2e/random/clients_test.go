package random_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// client is a handler of testdata/clients, which makes a package's client at its top level.
type client struct {
	language, name string
	besideSentry   bool
}

func (c client) String() string {
	if c.besideSentry {
		return c.language + "/" + c.name + "+sentry"
	}
	return c.language + "/" + c.name
}

func allClients(t *testing.T) (all []client) {
	for _, pattern := range []string{"python/with_*", "javascript/with_*", "go/with_*", "rust/examples/with_*"} {
		files, err := filepath.Glob("testdata/clients/" + pattern)
		if err != nil || files == nil {
			t.Fatalf("%s: %v, %v", pattern, files, err)
		}
		language, _, _ := strings.Cut(pattern, "/")
		for _, file := range files {
			name, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(file), "with_"), ".")
			all = append(all, client{language: language, name: name})
		}
	}
	return append(all, client{"python", "boto3", true}, client{"python", "stripe", true}, client{"python", "supabase", true},
		client{"javascript", "openai", true}, client{"javascript", "axios", true})
}

// install makes the module warm.wasm.
func (c client) install(t *testing.T, s *sitetest.Site) {
	switch c.language {
	case "go":
		s.Write("warm.wasm", string(sitetest.BuildGuest(t, "clients/go/with_"+c.name)))
	case "rust":
		cargo, target := sitetest.Cargo(t, "testdata/clients/rust", "build", "--locked", "--release", "--example", "with_"+c.name)
		if out, err := cargo.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		s.Write("warm.wasm", string(readFile(t, filepath.Join(target, "wasm32-wasip1/release/examples/with_"+c.name+".wasm"))))
	default:
		c.buildScript(t, s)
	}
}

func (c client) buildScript(t *testing.T, s *sitetest.Site) {
	link, packages, ext, sentry := "packages", sitetest.Provided(t, "GUESTHAND_TEST_CLIENTS_PIP"), ".py", "import with_sentry\n"
	if c.language == "javascript" {
		link, packages = "node_modules", filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_CLIENTS_NPM"), "node_modules")
		ext, sentry = ".js", `import "./with_sentry.js";`
	}
	if err := os.Symlink(packages, filepath.Join(s.Dir, link)); err != nil {
		t.Fatal(err)
	}
	source := func(name string) string { return string(sitetest.Testdata(t, "clients/"+c.language+"/with_"+name+ext)) }
	if c.besideSentry {
		s.Write("with_sentry"+ext, source("sentry"))
		s.Write("job"+ext, sentry+source(c.name))
	} else {
		s.Write("job"+ext, source(c.name))
	}
	s.Must("build", "job"+ext, "-o", "warm.wasm", "--no-start")
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// cost is a row of the table. A time is the median processor time of a run, or 0 if the handler cannot run in that way.
type cost struct {
	client
	noImage, notWarm    string
	fresh, warm, reused time.Duration
}

func (c cost) String() string {
	ms := func(d time.Duration) string {
		if d == 0 {
			return "none"
		}
		return fmt.Sprintf("%.2f", d.Seconds()*1000)
	}
	var cliff string
	switch {
	case c.noImage != "":
		cliff = "no image"
	case c.fresh > 3*c.reused:
		cliff = fmt.Sprintf("%.1f times", float64(c.fresh)/float64(c.reused))
	}
	return fmt.Sprintf("| %s | %s | %s | %s | %s |", c.client, ms(c.fresh), ms(c.warm), ms(c.reused), cliff)
}

// keptFromSamples says why a client must get no warm image.
var keptFromSamples = map[string]string{
	"go/stripe":          "in its header X-Stripe-Client-Telemetry", // the id and the duration of the request before
	"javascript/bugsnag": "in its field events.breadcrumbs",
	"python/bugsnag":     "in its field events.breadcrumbs",
}

// Each client keeps its memory image, and no id in its requests comes in two messages. The test also prints what a run costs in a
// fresh, a warm and a reused instance.
func TestIDsAndCostsOfClients(t *testing.T) {
	if !sitetest.Soak() {
		t.Skip("it is a soak: make test-cliffs runs it")
	}
	var mu sync.Mutex
	var rows []string
	t.Cleanup(func() {
		slices.Sort(rows)
		t.Logf("\n| client | fresh, ms | warm, ms | reused, ms | cliff |\n| --- | --- | --- | --- | --- |\n%s", strings.Join(rows, "\n"))
	})
	for _, c := range allClients(t) {
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			got := measure(t, c)
			mu.Lock()
			defer mu.Unlock()
			rows = append(rows, got.String())
			if got.noImage != "" {
				t.Errorf("no image: %s", got.noImage)
			}
			want := keptFromSamples[c.String()]
			if !strings.Contains(got.notWarm, want) || (want == "") != (got.notWarm == "") {
				t.Errorf("no warm image because %q, want %q", got.notWarm, want)
			}
		})
	}
}

func measure(t *testing.T, c client) cost {
	const messages = 7
	service := newAnyService(t)
	config := sitetest.TCPQueue
	for job, instances := range map[string]string{"fresh": "fresh", "warm": "fresh", "reused": "reuse"} {
		config += fmt.Sprintf("[handlers.%s]\ninstances = %q\nconcurrency = 1\nmemory = '256MiB'\nstart_timeout = '10m'\nconfig = { API = %q }\n%s",
			job, instances, service.URL, sitetest.Allowing(service.Server))
	}
	s := sitetest.New(t, config)
	c.install(t, s)
	module := filepath.Join(s.Dir, "warm.wasm")
	s.Put("fresh.wasm", readFile(t, module))
	s.Put("reused.wasm", readFile(t, module))
	got := cost{client: c}
	times := map[string]*time.Duration{"fresh": &got.fresh, "reused": &got.reused}
	for _, payload := range []string{"tea", "cake"} {
		if out, stderr, status := s.Do("invoke", module, "--payload", payload, "--save", payload+".txt"); status != 0 {
			t.Fatal(out, stderr)
		}
		service.endMessage(t)
	}
	if out, stderr, status := s.Do("test", module, "--warm"); status == 0 {
		s.Put("warm.wasm", readFile(t, module))
		times["warm"] = &got.warm
	} else {
		got.notWarm = out + stderr
	}
	host := s.Start()
	for _, job := range []string{"fresh", "warm", "reused"} {
		median := times[job]
		if median == nil {
			continue
		}
		s.AwaitLoaded(job)
		var all []time.Duration
		for i := range messages {
			run := runOne(t, s, drivers.Message{ID: fmt.Sprint(job, i), Job: job, Payload: []byte("soup")})
			if job != "reused" { // like a process, such an instance keeps its trace
				service.endMessage(t, string(run.Result))
			}
			all = append(all, run.CPU)
		}
		slices.Sort(all)
		*median = all[messages/2]
	}
	if why := s.Handler("fresh").InstancesWhy; strings.Contains(why, "every message starts") {
		got.noImage = why
	}
	if warned := host.Find(1, "no warm image"); len(warned) > 0 {
		got.notWarm = warned[0]
	}
	host.Stop()
	return got
}

func runOne(t *testing.T, s *sitetest.Site, m drivers.Message) ledger.Row {
	t.Helper()
	s.SendAll("q", []drivers.Message{m})
	var rows []ledger.Row
	hosttest.Eventually(t, sitetest.Patience, "the run of "+m.ID, func() bool {
		var err error
		rows, err = s.Client().Runs(t.Context(), ledger.Filter{ID: m.ID})
		return err == nil && len(rows) > 0
	})
	if rows[0].Outcome != "success" {
		t.Fatalf("%s: %s\n%s", m.ID, rows[0].Error, rows[0].Log)
	}
	return rows[0]
}
