package oncall_test

import (
	"database/sql"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func (s *simulation) changeLedger(statement string) {
	db := checktest.Must(sql.Open("sqlite", s.a.Config().Ledger.Path+"?_busy_timeout=10000"))(s.T)
	_, err := db.Exec(statement)
	checktest.OK(s.T, statement, errors.Join(err, db.Close()))
}

// hostRows are faults of a host, and differences between hosts.
var hostRows = []row{
	{name: "another host is silent", kind: problems.HostAway, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() { return s.Pretend("b", `{"worker":"b"}`) }},
	{name: "a host has another store", kind: problems.OtherStore, severity: problems.Ticket, alerts: "Ticket", settings: "store.handlers = false",
		simulated: func(s *simulation) func() {
			b := s.Start("b", "store.broker = 's'\nbrokers.s.driver = 'second'")
			return func() { b.Stop(); s.Start("b") }
		}},
	{name: "a host is too old for a schedule", kind: problems.OlderHost, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() {
			s.a.Call("PUT /v1/schedules/later", `{"queue":"q","job":"job","every":"1d","start":"2030-01-01"}`).OK()
			return s.Pretend("old", `{"worker":"old"}`)
		}},
	{name: "hosts serve different versions", kind: problems.Split, severity: problems.Ticket, alerts: "VersionsDiffer", lasts: 12 * time.Minute,
		simulated: func(s *simulation) func() {
			b := s.Start("b")
			s.install("job", secondVersion(s.T))
			return func() { hosttest.Install(s.T, b.Config().Plugins, "job", secondVersion(s.T)) }
		}},
	{name: "a host keeps being stopped", kind: problems.Restarts, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() {
			for range 10 {
				s.restart()
			}
			return s.acknowledge
		}},
	{name: "the ledger cannot write", kind: problems.Disk, severity: problems.Page, alerts: "Disk LedgerDrops",
		settings: "memory = '256MiB'\nledger.payloads = '1MiB'",
		simulated: func(s *simulation) func() {
			s.ExpectError("no room")
			s.changeLedger("CREATE TRIGGER refuse BEFORE INSERT ON runs BEGIN SELECT RAISE(FAIL, 'no room'); END")
			s.send(20, "0|"+strings.Repeat("0", 1<<20))
			return func() { s.changeLedger("DROP TRIGGER refuse") }
		}},
	{name: "a host cannot erase a customer", kind: problems.Erasure, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() {
			s.ExpectError("could not erase")
			obstacle := filepath.Join(s.a.Config().Data, "records", "job", "folder.jsonl")
			checktest.OK(s.T, "making a folder in the place of a recording", os.MkdirAll(obstacle, 0o700))
			s.a.Call("DELETE /v1/customers/eve", nil).Refused(http.StatusBadGateway, "only a part of eve is erased")
			return func() { checktest.OK(s.T, "removing the folder", os.Remove(obstacle)) }
		}},
	{name: "a customer has more than its plan allows", kind: problems.Excess, severity: problems.Note, settings: "plans.basic = {}",
		simulated: func(s *simulation) func() {
			s.a.DeployFor("basic", "acme", "one", hosttest.Puppet(s.T))
			s.a.DeployFor("basic", "acme", "two", hosttest.Puppet(s.T))
			s.a.Configure("plans.basic.max_handlers = 1")
			return s.calling("DELETE /v1/handlers/two")
		}},
}
