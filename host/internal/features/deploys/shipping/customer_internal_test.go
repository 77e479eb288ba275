package shipping

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

func keeperOf(records ...record.Record) *planKeeper {
	c := &config.Config{Plans: map[string]config.Plan{"free": {}, "paid": {}}}
	c.Admin.Tokens = map[string]config.Token{"eve": {Customer: "eve"}, "team": {}}
	settings := func() *config.Config { return c }
	pk := &planKeeper{config: settings, owners: &Owners{config: settings}}
	for _, r := range records {
		r.Serving, r.Owner.ID = 1, "id"
		pk.owners.note(r)
	}
	return pk
}

func TestNamingInTheRecordOfAnOlderHost(t *testing.T) {
	for _, test := range []struct {
		job, customer, token string
		want                 ownership.Naming
	}{
		{"sync", "acme", "backend", ownership.Given},
		{"sync", "sync", "backend", ownership.ByDefault},
		{"sync", "eve", "eve", ownership.Given},
		{"eve", "eve", "eve", ownership.Given},
		{"sync", "team", "backend", ownership.ByDefault},
		{"sync", "elsewhere", "elsewhere", ownership.ByDefault}, // only another host has this token
	} {
		pk := keeperOf(record.Record{Job: test.job, Owner: ownership.Owner{Customer: test.customer}, Versions: []record.Version{{Token: test.token}}})
		if got := pk.owners.Of(test.job).Naming; got != test.want {
			t.Errorf("job %s of %s, deployed by %s: the naming is %q, want %q", test.job, test.customer, test.token, got, test.want)
		}
	}
}

func TestMoveInTheRecordOfAnOlderHost(t *testing.T) {
	moved := record.Record{Job: "a", Owner: ownership.Owner{Customer: "acme", Plan: "free", Moved: ownership.Move{At: time.Now()}}}
	other := record.Record{Job: "b", Owner: ownership.Owner{Customer: "acme", Plan: "paid"}}
	gone := moved
	gone.Owner.Plan = "gone"
	planOf := func(records ...record.Record) string {
		return keeperOf(records...).wholeMove("acme", ownership.Life{}).Plan
	}
	checktest.Equal(t, "the plan after a move of all handlers", planOf(moved), "free")
	checktest.Equal(t, "the plan after a move of one of two", planOf(moved, other), "")
	checktest.Equal(t, "the plan that the configuration has lost", planOf(gone), "")
}

func TestHostsAgreeOnALife(t *testing.T) {
	of := func(job string, after, began int64) record.Record {
		return record.Record{Job: job, Owner: ownership.Owner{Customer: "acme", Life: ownership.Life{After: time.Unix(after, 0), Began: time.Unix(began, 0)}}}
	}
	earlier, first, second := of("a", 1, 2), of("b", 10, 20), of("c", 10, 21)
	for _, order := range [][]record.Record{{earlier, first, second}, {second, first, earlier}} {
		life := keeperOf(order...).owners.LifeOf("acme")
		checktest.Equal(t, "the times of the life", []int64{life.After.Unix(), life.Began.Unix()}, []int64{10, 20})
	}
}

func TestOwnerByAFastClockGetsItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ahead := began.Add(time.Hour)
		r := record.Record{Job: "a", Serving: 1,
			Owner: ownership.Owner{ID: "id", Customer: "acme", Since: ahead, Life: ownership.Life{After: ahead, Began: ahead}}}
		owners := keeperOf(r).owners
		time.Sleep(time.Minute)
		owners.note(r)
		for sent, want := range map[time.Duration]bool{-time.Second: true, time.Second: false, 30 * time.Minute: true} {
			checktest.Equal(t, "whether the owner and its life came after a message of "+sent.String(),
				[]bool{owners.Of("a").CameAfter(began.Add(sent)), owners.LifeOf("acme").CameAfter(began.Add(sent))}, []bool{want, want})
		}
	})
}
