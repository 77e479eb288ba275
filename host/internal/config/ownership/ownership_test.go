package ownership_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestCustomerOfALetter(t *testing.T) {
	taken := time.Unix(1000, 0)
	owners := ownership.Owners(func(job string) ownership.Owner {
		return map[string]ownership.Owner{"sync": {Customer: "owner", Since: taken}}[job]
	})
	c := &config.Config{Customer: "json:/customer"}
	q := &config.Queue{Fair: "header:Turn", Jobs: map[string]string{"alias": "sync"}}
	named, turn := []byte(`{"customer":"named"}`), drivers.Header{"Turn": {"fair"}}
	large := []byte(`{"text":"` + strings.Repeat("x", 1<<20) + `","customer":"named"}`)
	for name, test := range map[string]struct {
		letter drivers.DeadLetter
		want   string
	}{
		"the owner comes first":       {drivers.DeadLetter{Job: "sync", Payload: named, Headers: turn, Enqueued: taken}, "owner"},
		"the queue names the handler": {drivers.DeadLetter{Job: "alias"}, "owner"},
		"sent to an earlier owner":    {drivers.DeadLetter{Job: "sync", Payload: named, Enqueued: taken.Add(-time.Second)}, "named"},
		"then the setting customer":   {drivers.DeadLetter{Job: "own", Payload: named, Headers: turn}, "named"},
		"a large payload":             {drivers.DeadLetter{Job: "own", Payload: large, Headers: turn}, "named"},
		"then the setting fair":       {drivers.DeadLetter{Job: "own", Headers: turn}, "fair"},
		"no customer":                 {drivers.DeadLetter{Job: "own"}, ""},
	} {
		if got := (ownership.Finder{Owners: owners}).Letter(c, q, test.letter); got != test.want {
			t.Errorf("%s: Letter() = %q, want %q", name, got, test.want)
		}
	}
}

func TestCustomersOfAMessage(t *testing.T) {
	before, began := time.Unix(1000, 0), time.Unix(2000, 0)
	long := strings.Repeat("l", 128)
	finder := ownership.Finder{
		Owners: func(job string) ownership.Owner {
			return map[string]ownership.Owner{
				"eve":  {Customer: "eve", Naming: ownership.Given, Began: began},
				"long": {Customer: long, Naming: ownership.Given},
				"team": {Customer: "team", Naming: ownership.ByDefault},
				"app":  {Customer: "eve", Naming: ownership.Given, Plan: "apps"},
			}[job]
		},
		Lives: func(customer string) ownership.Life {
			return map[string]ownership.Life{"again": {After: before, Began: began}}[customer]
		}}
	c := &config.Config{Customer: "header:Customer", Plans: map[string]config.Plan{"apps": {OtherCustomers: true}}}
	for name, test := range map[string]struct {
		job, named, inherited string
		sent                  time.Time
		listed, served        string
	}{
		"another customer's handler":      {"eve", "acme", "", began, "acme", "acme"},
		"an abridged name":                {"long", long, "", began, long, long},
		"a team's handler":                {"team", "acme", "", began, "team", "team"},
		"a plan for other customers":      {"app", "acme", "", began, "eve", "eve"},
		"inherited":                       {"own", "", "acme", began, "acme", ""},
		"named and inherited":             {"own", "globex", "acme", began, "globex", "globex"},
		"inherited, and sent to an owner": {"eve", "", "acme", began, "eve", "eve"},
		"inherited before the owner came": {"eve", "", "acme", before, "acme", "acme"},
		"before a new life":               {"own", "again", "", before, "again (erased)", "again (erased)"},
		"within a new life":               {"own", "again", "", began, "again", "again"},
		"following from an earlier life":  {"own", "again", "again (erased)", began, "again (erased)", "again (erased)"},
	} {
		d := &drivers.Delivery{Job: test.job, EnqueuedAt: test.sent,
			Headers: drivers.Header{"Customer": {test.named}, ownership.InheritedHeader: {test.inherited}, abi.HeaderParent: {"p"}}}
		if listed, served := finder.Message(c, &config.Queue{}, d), finder.Served(c, &config.Queue{}, d); listed != test.listed || served != test.served {
			t.Errorf("%s: Message(), Served() = %q, %q, want %q, %q", name, listed, served, test.listed, test.served)
		}
	}
	if got := ownership.Inherited(drivers.Header{ownership.InheritedHeader: {"acme"}}); got != "" {
		t.Errorf("Inherited() of a producer's message = %q, want none", got)
	}
}

func TestBeginningOfAPayloadCanBeTooLittle(t *testing.T) {
	finder := ownership.Finder{Owners: func(job string) ownership.Owner {
		return map[string]ownership.Owner{"eve": {Customer: "eve", Naming: ownership.Given}, "team": {Customer: "team"}}[job]
	}}
	for _, test := range []struct {
		job, payload string
		size         int
		want         bool
	}{
		{"eve", `{"text":"x`, 1000, true}, {"own", `{"text":"x`, 1000, true}, {"team", `{"text":"x`, 1000, false},
		{"eve", `{}`, 2, false},
	} {
		m := &drivers.Listed{Delivery: drivers.Delivery{Job: test.job, Payload: []byte(test.payload)}, Size: test.size}
		if got := finder.Unsure(&config.Config{Customer: "json:/customer"}, &config.Queue{}, m); got != test.want {
			t.Errorf("Unsure(%s, %s) = %v, want %v", test.job, test.payload, got, test.want)
		}
	}
}
