package admin_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

func TestLimitedTokenChangesOnlyItsOwnLetters(t *testing.T) {
	const tokens = `
queues.q.unknown_job = { wait = "1s", tries = 1 }
queues.r = { broker = "b", retry = {} }
admin.tokens.a = { token = "env:A", roles = ["operate"], queues = ["q/a-*"] }
admin.tokens.b = { token = "env:B", roles = ["operate"], queues = ["q/b"] }
`
	type object = map[string]any
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		h := s.Start("a")
		for i, job := range []string{"b", "a-1", "a-2", "b", "a-1"} { // they have no handler
			h.Put(drivers.Message{ID: fmt.Sprint(job, "/", i), Job: job})
		}
		letters := func() []drivers.DeadLetter {
			return featuretest.Read[api.List[drivers.DeadLetter]](h.Call("GET /v1/queues/q/dead", nil)).Items
		}
		s.Until("five dead letters", func() bool { return len(letters()) == 5 })
		of := func(job string) drivers.DeadLetter {
			all := letters()
			return all[slices.IndexFunc(all, func(l drivers.DeadLetter) bool { return l.Job == job })]
		}
		a, b := h.As("A"), h.As("B")
		drop := func(c featuretest.Client, selection object) featuretest.Answer {
			body := object{"verb": "drop", "queue": "q", "wait": "1m"}
			for key, value := range selection {
				body[key] = value
			}
			return c.Call("POST /v1/batches", body)
		}
		drop(a, object{"job": "b"}).Refused(http.StatusForbidden, "is limited to q/a-*")
		drop(a, object{"queue": "r"}).Refused(http.StatusForbidden, "is limited to q/a-*")
		drop(a, object{"cause": causes.Of(of("b"))}).Refused(http.StatusNotFound, "no such dead letters")
		drop(a, object{"entries": []string{of("b").Entry}}).Refused(http.StatusNotFound, "no such dead letters")
		drop(a, object{"wait": "1h"}).Refused(http.StatusBadRequest, "at most 1m")

		var totals []int
		var last host.Batch
		for _, selection := range []object{{}, {"job": "a-1"}, {"cause": causes.Of(of("a-2"))}, {"entries": []string{of("b").Entry, of("a-2").Entry}}} {
			last = featuretest.Read[host.Batch](drop(a, selection))
			totals = append(totals, last.Total)
		}
		checktest.Equal(t, "the selected letters", totals, []int{3, 2, 1, 1})
		drop(a, nil).Refused(http.StatusBadRequest, "4 of them yours")

		operators := featuretest.Read[host.Batch](drop(h.Client, object{"job": "b"}))
		seen := func(c featuretest.Client) int {
			return len(featuretest.Read[api.List[host.Batch]](c.Call("GET /v1/batches", nil)).Items)
		}
		checktest.Equal(t, "the visible batches", []int{seen(a), seen(b), seen(h.Client)}, []int{4, 0, 5})
		b.Call("GET /v1/batches/"+last.ID+"/letters", nil).Refused(http.StatusNotFound, "batch")
		b.Call("DELETE /v1/batches/"+operators.ID, nil).Refused(http.StatusNotFound, "batch")
		a.Call("GET /v1/batches/"+last.ID+"/letters", nil).OK()
		h.Call("DELETE /v1/batches/"+operators.ID, nil).OK()

		s.Pass(2 * time.Minute)
		left := letters()
		checktest.Equal(t, "the letters that are left", fmt.Sprint(len(left), left[0].Job, left[1].Job), "2bb")
	})
}

// Dead letters are written in pieces, which the mask for customers cannot take one by one.
func TestCustomerGetsLargeLettersMasked(t *testing.T) {
	const settings = `
plans.basic = {}
admin.tokens.acme = { token = "env:ACME", roles = ["operate"], plans = ["basic"], customer = "acme" }
`
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		h := s.Start("our-machine")
		h.DeployFor("basic", "acme", "sync", hosttest.Puppet(t))
		payload := "12 " + strings.Repeat(" ", 100_000)
		h.Put(drivers.Message{ID: "m", Job: "sync", Payload: []byte(payload)})
		h.Ended("m")
		acme := h.As("ACME")
		listed := featuretest.Read[api.List[drivers.DeadLetter]](acme.Call("GET /v1/queues/q/dead", nil)).Items
		batch := featuretest.Read[host.Batch](acme.Call("POST /v1/batches", map[string]string{"verb": "drop", "queue": "q", "wait": "15s"}))
		saved := featuretest.Read[drivers.DeadLetter](acme.Call("GET /v1/batches/"+batch.ID+"/letters", nil))
		checktest.Equal(t, "the letters", len(listed), 1)
		for _, l := range append(listed, saved) {
			checktest.Equal(t, "whether the payload is whole", string(l.Payload) == payload, true)
			checktest.Equal(t, "whether the hosts have aliases", strings.HasPrefix(l.Worker, "host-") && l.Worker == batch.Worker, true)
		}
		s.Pass(time.Minute)
	})
}
