package operating_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const viewConfig = `[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
concurrency = 16
retry = { max_attempts = 2, base = "1h", max = "1h" }
[admin]
listen = "none"
`

// BenchmarkViews measures a scrape and the requests of the dashboard, for a host with 200 handlers and 100,000
// runs in its ledger.
//
//	go test ./host/command/internal/e2e/operating -run '^$' -bench Views -benchtime 20x
func BenchmarkViews(b *testing.B) {
	s := sitetest.New(b, viewConfig)
	noop := hosttest.Noop(b)
	for i := range 200 {
		name := fmt.Sprintf("job%d", i)
		if err := os.WriteFile(filepath.Join(s.Dir, "plugins", name+".wasm"), noop, 0o600); err != nil {
			b.Fatal(err)
		}
	}
	s.Puppet("puppet")
	s.Start()
	ms := make([]drivers.Message, 100_000)
	for i := range ms {
		ms[i] = drivers.Message{Job: fmt.Sprintf("job%d", i%200)}
	}
	s.SendAll("q", ms)
	for i := range 500 {
		ms[i] = drivers.Message{Job: "puppet", Payload: []byte("1;upstream said 503")}
	}
	s.SendAll("q", ms[:500])
	hosttest.Eventually(b, 5*sitetest.Patience, "the runs", func() bool { return s.Depth("q") == 500 })
	client := s.Client()
	rows, err := client.Runs(context.Background(), ledger.Filter{Job: "job7", Limit: 100})
	if err != nil || len(rows) != 100 {
		b.Fatal(len(rows), err)
	}
	for _, path := range []string{"/metrics", "/v1/overview", "/v1/handlers", "/v1/setup", "/v1/runs?limit=100", "/v1/runs?limit=1000", "/v1/runs?job=job7&limit=100",
		"/v1/runs?outcome=retry&limit=100", "/v1/runs?limit=100&before=" + rows[99].Finished.UTC().Format(time.RFC3339Nano), "/v1/messages/" + rows[99].ID, "/v1/waiting?limit=100", "/"} {
		b.Run(path, func(b *testing.B) {
			size := 0
			for b.Loop() {
				text, err := s.Get(path)
				if err != nil {
					b.Fatal(err)
				}
				size = len(text)
			}
			b.ReportMetric(float64(size)/1024, "KiB")
		})
	}
}

// BenchmarkOpenPage measures how much of a core a host uses without a dashboard, and with each of its views open in
// Chromium. The host has 200 handlers and 1,000,000 runs, and runs a message each second, so that the views refresh.
//
//	eval "$(.make/brokers)"; go test ./host/command/internal/e2e/operating -run '^$' -bench OpenPage -benchtime 60x
func BenchmarkOpenPage(b *testing.B) {
	address := drivertest.FreeAddress(b)
	s := sitetest.New(b, strings.Replace(viewConfig, "none", address, 1))
	ms := make([]drivers.Message, 200)
	for i := range ms {
		ms[i].Job = fmt.Sprintf("job%d", i)
		hosttest.Install(b, filepath.Join(s.Dir, "plugins"), ms[i].Job, hosttest.Noop(b))
	}
	fillLedger(b, filepath.Join(s.Dir, "data", "ledger.db"))
	s.Start()
	s.SendAll("q", ms)
	hosttest.Eventually(b, sitetest.Patience, "the runs", func() bool { return s.Drained("q") })
	used := func() (seconds float64) {
		text, err := s.Get("/metrics")
		if err == nil {
			_, text, _ = strings.Cut(text, "\nprocess_cpu_seconds_total ")
			_, err = fmt.Sscan(text, &seconds)
		}
		if err != nil {
			b.Fatal(err)
		}
		return seconds
	}
	for _, view := range []string{"overview", "handlers", "runs", "waiting", "closed"} {
		b.Run(view, func(b *testing.B) {
			if view != "closed" {
				sitetest.Browse(b, "http://"+address+"/#/"+view).Sees("No problems")
			}
			before := used()
			for b.Loop() {
				s.SendAll("q", ms[:1])
				time.Sleep(time.Second)
			}
			b.ReportMetric(100*(used()-before)/b.Elapsed().Seconds(), "%core")
		})
	}
}

// fillLedger records 1,000,000 runs of 200 jobs in the last day.
func fillLedger(b *testing.B, path string) {
	l, err := ledger.Open(b.Context(), ledger.Options{Path: path})
	if err != nil {
		b.Fatal(err)
	}
	at := time.Now().Add(-24 * time.Hour)
	for i := 0; i < 1_000_000 && err == nil; i++ {
		at = at.Add(86 * time.Millisecond)
		l.Record(ledger.Row{ID: fmt.Sprint(i), Queue: "q", Job: fmt.Sprintf("job%d", i/200%200), Attempt: 1, Outcome: "success",
			Settlement: ledger.Acked, Started: at.Add(-time.Millisecond), Finished: at})
		if i%5000 == 0 { // writes the rows and their history, so that none are dropped
			_, err = l.History(b.Context(), ledger.HistoryFilter{Step: ledger.Hour})
		}
	}
	if err := errors.Join(err, l.Close(b.Context())); err != nil {
		b.Fatal(err)
	}
}
