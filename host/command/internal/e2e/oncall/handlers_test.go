package oncall_test

import (
	_ "embed"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

//go:embed testdata/rehearsing.wasm
var rehearsing string

func secondVersion(t *testing.T) []byte {
	return wasmsection.Append(hosttest.Puppet(t), "version", []byte("2"))
}

func (s *simulation) installSecondVersion() { s.install("job", secondVersion(s.T)) }

// installDeclaring installs a module with a note of what its build has found out.
func (s *simulation) installDeclaring(d declared.Declaration) {
	s.install("job", checktest.Must(declared.Program{d}.AppendTo(hosttest.Puppet(s.T)))(s.T))
}

// handlerRows are faults of modules and their runs.
var handlerRows = []row{
	{name: "a job's only module is broken", kind: problems.Broken, severity: problems.Page, alerts: "HandlerBroken ReloadRefused",
		simulated: func(s *simulation) func() {
			s.ExpectError("plugin refused")
			s.install("new", []byte("no module"))
			return func() { s.install("new", hosttest.Puppet(s.T)) }
		}},
	{name: "a new version is broken while the old one serves", kind: problems.Broken, severity: problems.Ticket, alerts: "ReloadRefused",
		simulated: func(s *simulation) func() {
			s.ExpectError("plugin refused")
			s.install("job", []byte("no module"))
			return s.installSecondVersion
		}},
	{name: "a job has no handler", kind: problems.NoHandler, severity: problems.Page, alerts: "Page",
		settings: "queues.r = { broker = 'b', retry = {} }",
		simulated: func(s *simulation) func() {
			s.restart("queues.r.handler = 'new'")
			return func() { s.install("new", hosttest.Puppet(s.T)) }
		}},
	{name: "a file is ignored for a deploy", kind: problems.Deployed, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() {
			s.a.Form("POST /v1/handlers/job/versions", "module", string(hosttest.Effects(s.T))).OK()
			s.installSecondVersion()
			return s.calling("DELETE /v1/handlers/job?use_file=true&values=false")
		}},
	{name: "a canary stays undecided", severity: problems.Ticket, alerts: "CanaryUndecided", lasts: 25 * time.Hour,
		simulated: func(s *simulation) func() {
			s.a.Form("POST /v1/handlers/sync/versions", "module", string(hosttest.Puppet(s.T))).OK()
			s.a.Form("POST /v1/handlers/sync/versions?canary=10", "module", string(secondVersion(s.T))).OK()
			return s.calling("POST /v1/handlers/sync/canary/accept")
		}},
	{name: "a job keeps failing", kind: problems.Failing, severity: problems.Ticket, alerts: "Failing", lasts: 20 * time.Minute,
		settings: "queues.q.retry = { max_attempts = 1000, delay = '30s' }",
		simulated: func(s *simulation) func() {
			s.send(10, "1")
			return func() { s.install("job", hosttest.Noop(s.T)) }
		}},
	{name: "a periodic job has no schedule", kind: problems.Unscheduled, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() {
			s.installDeclaring(declared.Declaration{Kind: declared.Periodic, Queue: "q", Job: "job", Name: "tidy", Every: 3600})
			return func() { s.a.Configure("schedules.tidy = { queue = 'q', job = 'job', every = '1h', payload = '0' }") }
		}},
	{name: "a program lacks a package", kind: problems.Lacking, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() {
			s.installDeclaring(declared.Declaration{Kind: declared.Lacks, Name: "ujson", Note: "tasks.py"})
			return s.installSecondVersion
		}},
	{name: "an old module rehearses beside a folder", kind: problems.Rehearsal, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() {
			s.restart(fmt.Sprintf("handlers.job.folders.write = [%q]", "/media="+s.T.TempDir()))
			s.install("job", wasmsection.Append(wasmsection.Append([]byte(rehearsing), "py.http.client", nil), "py._rehearsal_calls", nil))
			return s.installSecondVersion
		}},
	{name: "restarts keep cutting a run off", kind: problems.Interrupted, severity: problems.Ticket, alerts: "Ticket",
		settings: "handlers.job.timeout = '1h'",
		simulated: func(s *simulation) func() {
			s.a.Put(featuretest.Message("long", "", "hang"))
			for range 3 {
				s.Pass(time.Second)
				s.restart()
			}
			return s.calling("POST /v1/queues/q/messages/long/cancel")
		}},
	{name: "a journal is gone", kind: problems.LostJournal, severity: problems.Ticket, alerts: "Ticket", settings: "handlers.job.durable = true",
		simulated: func(s *simulation) func() {
			s.send(1, "11 30000|0")
			s.Pass(time.Second)
			checktest.OK(s.T, "deleting the journals", s.Bucket(journal.BucketName).(drivers.Clearer).Clear(s.T.Context()))
			return s.acknowledge
		}},
	{name: "a run ignores a refusal", kind: problems.Refused, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() {
			s.a.Put(drivers.Message{Job: "effects", Payload: []byte(hosttest.Op('p', "key", 0, "value"))})
			return s.acknowledge
		}},
}
