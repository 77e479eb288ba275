package oncall_test

import (
	"errors"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

var errStore = errors.New("the store has failed")

func (s *simulation) failIf(err error, fails func(featuretest.Call) bool) {
	s.Fail(func(c featuretest.Call) error {
		if fails(c) {
			return err
		}
		return nil
	})
}

func (s *simulation) repairBroker() {
	s.Fail(nil)
	s.FailQueues()
}

// brokerRows are faults of the broker and the store.
var brokerRows = []row{
	{name: "the broker is away", kind: problems.BrokerAway, severity: problems.Page, alerts: "BrokerAway Ticket",
		simulated: func(s *simulation) func() {
			resttest.Of(s.T).ExpectOutage()
			s.FailQueues("Ping", "Send", "Receive", "Renew", "Settle", "Counts")
			s.Fail(func(featuretest.Call) error { return errStore })
			return s.repairBroker
		}},
	{name: "only the store is away", kind: problems.BrokerAway, severity: problems.Page, alerts: "BrokerAway Ticket",
		settings: "brokers.other.driver = 'bare'\nqueues.q.broker = 'other'",
		simulated: func(s *simulation) func() {
			resttest.Of(s.T).ExpectOutage()
			s.FailQueues("Ping")
			s.Fail(func(featuretest.Call) error { return errStore })
			return s.repairBroker
		}},
	{name: "the broker is restored", kind: problems.Restored, severity: problems.Page, alerts: "BrokerRestored",
		simulated: func(s *simulation) func() {
			restore := s.Backup()
			s.Pass(time.Minute)
			restore()
			return s.acknowledge
		}},
	{name: "a list cannot be read", kind: problems.Unread, severity: problems.Ticket, alerts: "Ticket",
		simulated: func(s *simulation) func() {
			s.failIf(errStore, func(c featuretest.Call) bool { return strings.HasPrefix(c.Key, "customers") })
			return s.repairBroker
		}},
	{name: "the broker delivers nothing", kind: problems.Stuck, severity: problems.Page, alerts: "QueueStuck",
		simulated: func(s *simulation) func() {
			s.FailQueues("Receive")
			s.send(100, "0")
			return s.repairBroker
		}},
	{name: "the broker refuses settlements", kind: problems.Stuck, severity: problems.Page, alerts: "QueueStuck SettleErrors Stalls",
		echoes: 30 * time.Minute, settings: "queues.q.retry.max_stalls = 100",
		simulated: func(s *simulation) func() {
			s.FailQueues("Settle")
			s.send(1, "0")
			return s.repairBroker
		}},
	{name: "leases are lost", severity: problems.Page, alerts: "LeasesLost Stalls", echoes: 30 * time.Minute,
		settings: "handlers.job.timeout = '5m'\nqueues.q.retry.max_stalls = 100",
		simulated: func(s *simulation) func() {
			s.FailQueues("Renew")
			s.send(4, "sleep 40000|0")
			return s.repairBroker
		}},
	{name: "the store takes no results", kind: problems.Unkept, severity: problems.Ticket, alerts: "ResultsUnkept", lasts: 12 * time.Minute,
		simulated: func(s *simulation) func() {
			s.FailBucket(resultstore.BucketName, errStore)
			s.send(1, "0")
			return s.repairBroker
		}},
	{name: "a full store refuses entries", kind: problems.Full, severity: problems.Page, alerts: "QueueStuck StoreLosing StoreRefusing",
		settings: "handlers.effects = { durable = true, kv = {} }",
		simulated: func(s *simulation) func() {
			s.failIf(drivers.ErrQuota, func(c featuretest.Call) bool { return c.Bucket == journal.BucketName && c.Writes })
			s.a.Put(drivers.Message{Job: "effects", Payload: []byte(hosttest.Op('p', "key", 0, "value"))})
			return func() { s.repairBroker(); s.acknowledge() }
		}},
	{name: "a full store drops old entries", kind: problems.Full, severity: problems.Ticket, alerts: "DeadLetters StoreLosing",
		settings: "queues.q.dead.max = 1",
		simulated: func(s *simulation) func() {
			s.send(3, "12")
			return func() { s.dropDead(); s.acknowledge() }
		}},
	{name: "a host has the wrong key", kind: problems.WrongKey, severity: problems.Page, alerts: "Ticket WrongKey",
		simulated: func(s *simulation) func() {
			s.ExpectError("not authenticated with [store] key")
			const otherKey = "store.key = 'env:OTHER'"
			s.a.Stop()
			b := s.Start("b", otherKey)
			b.Form("POST /v1/handlers/sync/versions", "module", string(hosttest.Puppet(s.T))).OK()
			b.Stop()
			s.restart()
			return func() { s.restart(otherKey) }
		}},
}
