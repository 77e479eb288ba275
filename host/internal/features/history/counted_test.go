package history_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

// With this max and keep, the share of a day is smaller than two runs.
const tinyShares = `
history = { url = %q, schema = "h", max = "1MiB", keep = "400d" }
plans = { free = {}, paid = {} }
admin.tokens.eve = { token = "env:EVE", roles = ["operate", "deploy"], plans = ["free"], customer = "eve" }
admin.tokens.acme = { token = "env:ACME", roles = ["operate"], plans = ["free"], customer = "acme" }
admin.tokens.paid = { token = "env:PAID", roles = ["operate"], plans = ["paid"], customer = "*" }
admin.tokens.team = { token = "env:TEAM", roles = ["operate"], queues = ["q/job"] }
`

func TestOnlyThoseWhoSeeACustomerLearnOfItsCountedRuns(t *testing.T) {
	server := pgtest.Shared(t)
	store := pghistory.New(pghistory.Options{URL: server.URL, Schema: "h"})
	defer store.Close()
	checktest.Must(store.Migrate(t.Context()))(t)
	s := featuretest.New(t, fmt.Sprintf(tinyShares, server.URL))
	h := s.Start("a")
	run := func(job, id string) {
		h.Put(drivers.Message{ID: id, Job: job, Payload: []byte("0")})
		h.Ended(id)
	}
	await := func(stored, counted int) {
		s.Until("the history has the runs", func() bool {
			return server.Query("SELECT (SELECT count(*) FROM h.runs), sum(runs) FROM h.counted") == fmt.Sprintf("%d|%d", stored, counted)
		})
	}
	h.DeployFor("free", "eve", "poll", hosttest.Puppet(t))
	h.DeployFor("free", "acme", "sync", hosttest.Puppet(t))
	for i := range 4 {
		run("poll", fmt.Sprint("e", i))
		h.Put(featuretest.Message(fmt.Sprint("o", i), "eve", "0")) // the operator's job has no share
	}
	run("sync", "a0")
	await(6, 3)

	const said = `the history has only counted 3 runs of the customer "eve" from `
	for _, c := range []struct {
		token, path string
		want        bool
	}{
		{"ADMIN", "runs", true}, {"ADMIN", "runs?customer=eve", true}, {"ADMIN", "runs?job=poll", true}, {"ADMIN", "logs?job=poll", true},
		{"ADMIN", "runs?id=unknown", true}, {"EVE", "runs", true},
		{"ADMIN", "runs?customer=acme", false}, {"ADMIN", "runs?job=job", false}, {"ADMIN", "runs?id=e3", false},
		{"ADMIN", "runs?since=2999-01-01T00:00:00Z", false}, {"ADMIN", "runs?before=2000-01-01T00:00:00Z", false},
		{"ACME", "runs", false}, {"ACME", "runs?id=unknown", false}, {"ACME", "logs?job=sync", false},
		{"PAID", "runs", false}, {"TEAM", "runs", false}, {"TEAM", "runs?customer=eve", false},
	} {
		missing := fmt.Sprint(featuretest.Read[struct{ Missing []string }](h.As(c.token).Call("GET /v1/"+c.path, nil)).Missing)
		if strings.Contains(missing, said) != c.want || (!c.want && missing != "[]") {
			t.Errorf("%s gets for %s the notes %s, want the one on counted runs: %t", c.token, c.path, missing, c.want)
		}
	}
	if tree := h.As("ACME").Call("GET /v1/tree?id=unknown", nil); strings.Contains(string(tree.Body), "counted") {
		t.Errorf("another customer gets for a tree %s", tree.Body)
	}
	checktest.Equal(t, "the problems", len(checktest.Must(h.Problems(t.Context()))(t)), 0)

	h.As("EVE").Call("DELETE /v1/customers/eve", nil).OK()
	checktest.Equal(t, "the counts after the erasure", server.Query("SELECT count(*) FROM h.counted"), "0")
	h.DeployFor("free", "eve", "again", hosttest.Puppet(t))
	run("again", "e9")
	await(5, 1)
}
