package host_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// startShop starts a host with the jobs orders and mails, and waits until the metrics know both.
func startShop(t *testing.T) (r *rig, h *running, scrape func() string) {
	t.Helper()
	r = newRig(t, "[queues.q]\nbroker = 'b'\n[queues.post]\nbroker = 'b'\nhandler = 'mails'\n")
	for _, job := range []string{"orders", "mails"} {
		hosttest.Install(t, filepath.Join(r.dir, "plugins"), job, hosttest.Effects(t))
	}
	h = r.start()
	scrape = func() string {
		w := httptest.NewRecorder()
		h.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		return w.Body.String()
	}
	hosttest.Eventually(t, patience, "both modules", func() bool { return strings.Count(scrape(), `result="ok"} 1`) == 2 })
	return r, h, scrape
}

// Prometheus does not see the increase with which a series begins.
func TestCountersBeginAtZero(t *testing.T) {
	_, _, scrape := startShop(t)
	text := scrape()
	for _, series := range []string{
		`dead_letters_total{handler="orders",job="orders",queue="q"}`,
		`dead_letters_total{handler="mails",job="mails",queue="post"}`,
		`dead_letters_total{handler="unknown",job="unknown",queue="q"}`,
		`runs_total{handler="orders",job="orders",outcome="stalled",queue="q"}`,
		`reloads_total{handler="orders",job="orders",result="error"}`,
		`http_calls_total{handler="orders",job="orders",result="5xx"}`,
		`events_total{kind="dead-lettered"}`,
		`admin_refused_total{reason="token"}`,
	} {
		if !strings.Contains(text, "guesthand_"+series+" 0\n") {
			t.Errorf("%s is not 0", series)
		}
	}
	if strings.Contains(text, `job="orders",queue="post"`) {
		t.Error("orders has counters on a queue that cannot run it")
	}
}

// The alerts name the handler that fails beside a busy one, on what a real Prometheus scrapes.
func TestAlertsOnPrometheus(t *testing.T) {
	server := filepath.Join(filepath.Dir(os.Getenv("GUESTHAND_TEST_PROMTOOL")), "prometheus")
	if _, err := os.Stat(server); err != nil {
		t.Skip("there is no prometheus beside GUESTHAND_TEST_PROMTOOL; make test sets it")
	}
	t.Parallel()
	r, h, _ := startShop(t)
	r.expectError("plugin refused")
	target := httptest.NewServer(h.Metrics())
	t.Cleanup(target.Close)
	ask := startPrometheus(t, server, target.Listener.Addr().String())
	hosttest.Eventually(t, 4*patience, "the first scrape", func() bool { return len(ask("guesthand_build_info")) > 0 })
	for range 3 {
		h.send("orders", hosttest.Op('r', "", int64(abi.CodePermanent), ""))
	}
	for range 30 {
		h.send("mails", hosttest.Op('r', "", 0, ""))
	}
	hosttest.Install(t, filepath.Join(r.dir, "plugins"), "mails", []byte("no module"))
	var firing []string
	defer func() { t.Logf("firing: %q", firing) }()
	hosttest.Eventually(t, 4*patience, "the alerts", func() bool {
		firing = nil
		for _, labels := range ask(`ALERTS{alertstate="firing"}`) {
			firing = append(firing, labels["alertname"]+" "+labels["handler"])
		}
		slices.Sort(firing)
		return slices.Equal(firing, []string{"GuesthandDeadLetters orders", "GuesthandFailing orders", "GuesthandReloadRefused mails"})
	})
}

// startPrometheus scrapes a target, and evaluates the shipped alerts without their waiting times. ask returns the labels of the
// series that a query gives, and none while the server starts.
func startPrometheus(t *testing.T, server, target string) (ask func(query string) []map[string]string) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	rules, err := os.ReadFile(filepath.Join(hosttest.Root(), ".packaging", "alerts.yaml"))
	check(err)
	check(os.WriteFile(filepath.Join(dir, "alerts.yaml"), regexp.MustCompile(`(?m)^ +for: .*\n`).ReplaceAll(rules, nil), 0o600))
	check(os.WriteFile(filepath.Join(dir, "prometheus.yml"), fmt.Appendf(nil, `
global: { scrape_interval: 1s, evaluation_interval: 500ms }
rule_files: [alerts.yaml]
scrape_configs: [{ job_name: guesthand, static_configs: [{ targets: [%q] }] }]
`, target), 0o600))
	address := drivertest.FreeAddress(t)
	var log logBuffer
	c := exec.CommandContext(t.Context(), server, "--config.file=prometheus.yml", "--storage.tsdb.path=data",
		"--web.listen-address="+address)
	c.Dir, c.Stderr = dir, &log
	check(c.Start())
	client := &http.Client{Transport: &http.Transport{}, Timeout: patience}
	t.Cleanup(func() {
		client.CloseIdleConnections()
		if err := c.Wait(); t.Failed() { // the end of the test has killed it
			t.Logf("prometheus: %v\n%s", err, &log)
		}
	})
	return func(query string) (all []map[string]string) {
		time.Sleep(100 * time.Millisecond) // between two questions
		res, err := client.PostForm("http://"+address+"/api/v1/query", map[string][]string{"query": {query}})
		if err != nil {
			return nil
		}
		defer res.Body.Close()
		if res.StatusCode == http.StatusServiceUnavailable {
			return nil
		}
		var answer struct {
			Data struct {
				Result []struct{ Metric map[string]string }
			}
		}
		check(json.NewDecoder(res.Body).Decode(&answer))
		for _, r := range answer.Data.Result {
			all = append(all, r.Metric)
		}
		return all
	}
}
