package fleet_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// The queue held takes no messages while its handler is missing.
const prioritiesConfig = `
[admin]
listen = "none"
[queues.q]
broker = "b"
[queues.held]
broker = "b"
handler = "puppet"
concurrency = 1
[queues.own]
broker = "b"
embedded.subject = "orders.>"
[handlers]
puppet.priority = "low"
go.send = ["held"]
ts.send = ["held", "own"]
py.send = ["held"]
`

// Each kind of sender sets a priority, or leaves it to the job. The order survives a kill.
func TestPriorities(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Embedded+prioritiesConfig)
	s.Put("go.wasm", sitetest.BuildGuest(t, "priorities"))
	s.Write("job.ts", `export default (m: any) =>
		guesthand.send({ queue: guesthand.attribute("header.To") ?? "held", job: "puppet", payload: "0", priority: m.text });`)
	s.BuildFor("job.ts", "ts")
	s.Write("job.py", "import guesthand\ndef handle(m): guesthand.send('held', 'puppet', '0', priority=m.text)\n")
	s.BuildFor("job.py", "py")
	levels := map[string]string{}
	command := func(priority string) {
		levels[strings.TrimSpace(s.Must("send", "held", "puppet", "--payload", "0", "--priority", priority))] = priority
	}
	command("") // without a host
	p := s.Start()
	for _, priority := range []string{"", "normal", "high"} {
		command(priority)
		id := "api-" + priority
		levels[id] = priority
		status, answer := s.Post("/v1/queues/held/jobs/puppet?priority="+priority, http.Header{"Guesthand-Id": {id}}, "0")
		if status != http.StatusAccepted {
			t.Fatalf("priority %q: status %d, %s", priority, status, answer)
		}
		for _, job := range []string{"go", "ts", "py"} {
			s.AwaitLoaded(job)
			id := s.Posted(job, nil, priority)
			s.Ran(id)
			levels[id+".0"] = priority
		}
	}
	s.Says("send q ts --priority urgent", 2, "write high, normal or low")
	s.Says("send q ts --payload urgent --wait", 1, "write high, normal or low")
	s.Says("send own ts --priority high", 2, "a priority needs")
	s.Says("send q ts --payload high --header To=own --wait", 1, "queue own: a priority is not supported")
	if status, answer := s.Post("/v1/queues/q/jobs/ts?priority=1", nil, ""); status != http.StatusBadRequest {
		t.Errorf("an unknown priority: status %d, %s", status, answer)
	}
	if depth := s.Depth("held"); depth != len(levels) {
		t.Errorf("the queue has %d messages, want %d", depth, len(levels))
	}

	p.Kill()
	s.Puppet("puppet")
	s.Start()
	var rows []ledger.Row
	hosttest.Eventually(t, sitetest.Patience, "all runs", func() bool {
		rows = s.Runs("--queue", "held")
		return len(rows) >= len(levels)
	})
	slices.SortFunc(rows, func(a, b ledger.Row) int { return a.Started.Compare(b.Started) })
	var order []string
	for _, r := range rows {
		order = append(order, levels[r.ID])
	}
	if want := []string{"high", "normal", ""}; !slices.Equal(slices.Compact(slices.Clone(order)), want) {
		t.Errorf("the runs have the priorities %q, want them in the order %q", order, want)
	}
}

// BenchmarkUrgent measures how long a message waits for its start behind 100,000 others, just after these were sent.
func BenchmarkUrgent(b *testing.B) {
	waiting := drivers.Message{Job: "puppet", Payload: []byte("sleep 50")}
	low, delayed := waiting, waiting
	low.Priority = "low"
	delayed.NotBefore = time.Now().Add(24 * time.Hour)
	for _, broker := range []string{"embedded", "nats", "redis", "postgres"} {
		for _, tt := range []struct {
			name, queue string
			backlog     drivers.Message
			priorities  []string
		}{
			{"waiting", "", waiting, []string{"high"}},
			{"fair", "fair = 'header:Tenant'", waiting, []string{"high"}},
			{"low", "", low, []string{"normal", "high"}},
			{"delayed", "", delayed, []string{"normal", "high"}},
		} {
			b.Run(broker+"/"+tt.name, func(b *testing.B) {
				s := sitetest.New(b, sitetest.EveryBroker[broker].Start(b)+"[admin]\nlisten = 'none'\n[queues.q]\nbroker = 'b'\n"+tt.queue)
				s.Puppet("puppet")
				s.Start()
				for range 100 {
					s.SendAll("q", slices.Repeat([]drivers.Message{tt.backlog}, 1000))
				}
				longest := map[string]time.Duration{}
				for b.Loop() {
					for _, priority := range tt.priorities {
						longest[priority] = max(longest[priority], untilStart(s, priority))
					}
				}
				b.ReportMetric(0, "ns/op")
				for priority, d := range longest {
					b.ReportMetric(float64(d.Milliseconds()), "ms-"+priority)
				}
			})
		}
	}
}

func untilStart(s *sitetest.Site, priority string) time.Duration {
	sent := time.Now()
	id := fmt.Sprint(sent.UnixNano())
	s.SendAll("q", []drivers.Message{{ID: id, Job: "puppet", Payload: []byte("0"), Priority: priority}})
	hosttest.Eventually(s.T, sitetest.Patience, "the run", func() bool { return len(s.Runs("--id", id)) > 0 })
	return s.One(id).Started.Sub(sent)
}
