package random_test

import (
	"encoding/json"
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

const requestsEach = 2 // in each message

// service answers every SDK, and counts how often it has seen each id.
type service struct {
	sync.Mutex
	requests, keys, reports int
	seen                    map[string]int
}

func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.Lock()
	defer s.Unlock()
	s.requests++
	for _, name := range []string{"Idempotency-Key", "Amz-Sdk-Invocation-Id"} {
		if key := r.Header.Get(name); key != "" {
			s.keys++
			s.seen[name+" "+key]++
		}
	}
	if text := r.Header.Get("X-Stripe-Client-Telemetry"); text != "" {
		var report map[string]map[string]any
		if err := json.Unmarshal([]byte(text), &report); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		s.reports++
		for _, name := range []string{"request_id", "request_metric_id"} {
			s.seen[fmt.Sprint(name, " ", report["last_request_metrics"][name])]++
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Request-Id", fmt.Sprint("req_", s.requests))
	fmt.Fprint(w, `{"id": "x"}`)
}

func (s *service) has(messages int) bool {
	s.Lock()
	defer s.Unlock()
	return s.requests >= messages*requestsEach
}

func (s *service) check(t *testing.T, messages, reports int) {
	s.Lock()
	defer s.Unlock()
	if s.keys != messages*requestsEach || s.reports != reports {
		t.Errorf("%d keys and %d reports, want %d and %d", s.keys, s.reports, messages*requestsEach, reports)
	}
	for id, n := range s.seen {
		if n > 1 {
			t.Errorf("%s has come %d times", id, n)
		}
	}
}

// Two hosts run each SDK from its ordinary and from its warm image. Only Stripe's have a patch for that, so the others are
// left to the soak.
func TestIDsOfSDKs(t *testing.T) {
	files, each := []string{"with_stripe.js", "with_stripe.py"}, 5
	if sitetest.Soak() {
		files = append(files, "with_aws.js", "with_openai.js", "with_anthropic.py", "with_boto3.py", "with_openai.py")
		each = 100
	}
	for _, file := range files {
		t.Run(file, func(t *testing.T) {
			got := &service{seen: map[string]int{}}
			server := httptest.NewServer(got)
			defer server.Close()
			config, jobs := sitetest.TCPQueue, []string{"cold", "warm"}
			for _, job := range jobs {
				config += fmt.Sprintf("[handlers.%s]\nmemory = '256MiB'\nstart_timeout = '10m'\nconfig = { API = %q }\n", job, server.URL)
				config += sitetest.Allowing(server)
			}
			s := sitetest.New(t, config)
			cold, warm := buildWarm(t, s, file, string(sitetest.Testdata(t, "random/sdks/"+file)))
			messages := 2 // the samples
			for _, s := range []*sitetest.Site{s, sitetest.New(t, config)} {
				s.Put("cold.wasm", cold)
				s.Put("warm.wasm", warm)
				host := s.Start()
				for _, job := range jobs {
					s.AwaitLoaded(job)
					s.SendAll("q", slices.Repeat([]drivers.Message{{Job: job}}, each))
					messages += each
				}
				hosttest.Eventually(t, 100*sitetest.Patience, "the messages to report", func() bool {
					if warned := host.Find(1, "no warm image", "must start an instance", "dead-letter"); len(warned) > 0 {
						t.Fatalf("the host warns: %s", warned)
					}
					return got.has(messages)
				})
				host.Stop()
			}
			reports := 0
			if strings.Contains(file, "stripe") {
				reports = messages
			}
			got.check(t, messages, reports)
		})
	}
}

func buildWarm(t *testing.T, s *sitetest.Site, file, source string) (cold, warm []byte) {
	link, packages := "packages", sitetest.Provided(t, "GUESTHAND_TEST_RANDOM_PIP")
	if filepath.Ext(file) == ".js" {
		link, packages = "node_modules", filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_RANDOM_NPM"), "node_modules")
	}
	if err := os.Symlink(packages, filepath.Join(s.Dir, link)); err != nil {
		t.Fatal(err)
	}
	module := func() []byte { return readFile(t, filepath.Join(s.Dir, "warm.wasm")) }
	s.Write(file, source)
	s.Must("build", file, "-o", "warm.wasm", "--no-start")
	cold = module()
	for _, payload := range []string{"tea", "cake"} {
		s.Must("invoke", "warm.wasm", "--payload", payload, "--save", payload+".txt")
	}
	s.Must("test", "warm.wasm", "--warm")
	return cold, module()
}
