package host_test

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// runAsReleased leaves what a released host leaves when it has run the message "same" of the job t: one member in a cohort. If
// joins is "", the run opens that cohort. It returns the cohort's id.
func (r *rig) runAsReleased(q drivers.Queue, payload, joins string) string {
	r.t.Helper()
	ctx := r.t.Context()
	b, err := r.driver.(drivers.KeyValue).OpenBucket(ctx, drivers.BucketOptions{Name: cohort.BucketName})
	if err != nil {
		r.t.Fatal(err)
	}
	store := cohort.New(cohort.Options{Bucket: b.(sharedBucket), Existing: b, Logger: slog.New(slog.DiscardHandler),
		Queue: func(context.Context, string) (drivers.Info, error) { return q.Info(), nil },
		Ready: func(context.Context) error { return nil },
		Send: func(ctx context.Context, _ string, ms []drivers.Message) ([]drivers.Sent, error) {
			return q.Send(ctx, ms), nil
		}})
	var ms []*cohort.Message
	if joins == "" {
		joins = cohort.ID(cohort.ID("q", "t", "same", "", payload), "1")
		closing := drivers.Message{Job: "t"}
		if err := cohort.MarkClosing(&closing, joins, cohort.Settings{}); err != nil {
			r.t.Fatal(err)
		}
		ms = append(ms, cohort.To("q", closing))
	}
	ms = append(ms, &cohort.Message{Queue: "q", Job: "t", Payload: []byte("0"), Headers: drivers.Header{abi.HeaderCohort: {joins}}})
	var parts []byte
	for _, part := range []string{"q", "t", "same", payload} {
		parts = append(binary.BigEndian.AppendUint64(parts, uint64(len(part))), part...)
	}
	key := sha256.Sum256(parts)
	orders, err := cohort.Orders(cohort.Sender{Key: string(key[:]), Queue: "q"}, ms)
	if err == nil {
		err = store.Carry(ctx, orders[0])
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return joins
}

// A released host has added a member. Its run is repeated, or a second send with the same id and payload runs.
func TestMembersThatAReleasedHostHasAdded(t *testing.T) {
	t.Parallel()
	crash := drivers.Tally{Stalls: 1}
	for name, tt := range map[string]struct {
		joins, durable, sentLater bool
		headers                   drivers.Header
		tally                     drivers.Tally
		members                   int
	}{
		"a crashed run has opened the cohort":         {tally: crash, members: 1},
		"a crashed durable run has opened the cohort": {durable: true, tally: crash, members: 1},
		"a crashed run has joined it":                 {joins: true, tally: crash, members: 1},
		"an interrupted run has joined it":            {joins: true, tally: drivers.Tally{Interruptions: 1}, members: 1},
		"a second send opens its own":                 {tally: drivers.Tally{Failures: 1}, members: 2},
		"a second send joins it":                      {joins: true, members: 2},
		"a later send has crashed":                    {sentLater: true, tally: crash, members: 2},
		"a send with a ticket has crashed":            {joins: true, headers: drivers.Header{abi.HeaderTicket: {"second"}}, tally: crash, members: 2},
		"a newer host's follow-up has crashed": {joins: true, tally: crash, members: 2,
			headers: drivers.Header{abi.HeaderParent: {"p"}, tree.Header: {tree.Name("second")}}},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && !tt.durable && !tt.sentLater {
				t.Skip("-short: each case starts an interpreter twice, so one with each result is enough")
			}
			ctx, r := t.Context(), treeRig(t, fmt.Sprintln("durable =", tt.durable)+"[store]\nkey = 'file:store.key'\n")
			r.restless("the member that a released host has added lacks the mark of its tree", resttest.Trees)
			if err := os.WriteFile(filepath.Join(r.dir, "store.key"), []byte("sixteen or more random characters"), 0o600); err != nil {
				t.Fatal(err)
			}
			payload, id := `const cohort = open(); send("0", {cohort}); cohort`, ""
			h := r.start()
			if tt.joins {
				c, err := h.OpenCohort(ctx, host.NewCohort{Queue: "q"})
				if err != nil {
					t.Fatal(err)
				}
				payload, id = fmt.Sprintf(`send("0", {cohort: %q}); %[1]q`, c.ID), c.ID
			}
			h.stop()

			q := r.reader("q")
			if tt.sentLater {
				id = r.runAsReleased(q, payload, id)
				ran := time.Now().UnixMilli()
				hosttest.Eventually(t, patience, "the next millisecond", func() bool { return time.Now().UnixMilli() > ran })
			}
			if err := drivers.FirstError(q.Send(ctx, []drivers.Message{{ID: "same", Job: "t", Payload: []byte(payload), Headers: tt.headers}})); err != nil {
				t.Fatal(err)
			}
			for found := false; !found; {
				d := r.receive(q, 1)[0]
				back := drivers.Settlement{Delivery: d, Verdict: drivers.Requeue}
				if found = d.ID == "same"; found {
					back.Carry.Tally = tt.tally
				}
				if err := q.Settle(ctx, []drivers.Settlement{back})[0]; err != nil {
					t.Fatal(err)
				}
			}
			if !tt.sentLater {
				id = r.runAsReleased(q, payload, id)
			}

			h = r.start()
			rows := h.endAfterOthers("same")
			if result := string(rows[len(rows)-1].Result); tt.members == 1 && result != id {
				t.Errorf("the repeated run has returned the cohort %q, want %q", result, id)
			}
			all, err := h.Cohorts(ctx)
			members := 0
			for _, c := range all {
				members += c.Total
			}
			if members != tt.members || err != nil {
				t.Errorf("Cohorts() = %+v, %v; want %d members in all", all, err, tt.members)
			}
		})
	}
}

// A host without cohorts would end members without counting them. So no cohort opens or grows from outside while one runs.
func TestCohortsBesideAHostWithoutThem(t *testing.T) {
	t.Parallel()
	ctx, r := t.Context(), newRig(t, quick)
	r.restless("no handler takes the member")
	h := r.start()
	c, err := h.OpenCohort(ctx, host.NewCohort{Queue: "q"})
	if err != nil {
		t.Fatal(err)
	}
	old := membership.New(membership.Options{Bucket: r.hosts(), ID: "old", Name: "old", Logger: slog.New(slog.DiscardHandler),
		Entry:   func() any { return host.HostStatus{Worker: "old"} },
		Answer:  func(context.Context, json.RawMessage) (any, error) { return nil, errors.ErrUnsupported },
		Changed: func(json.RawMessage) error { return nil }})
	oldCtx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { old.Run(oldCtx) })
	defer running.Wait()
	defer stop()

	hosttest.Eventually(t, patience, "a refusal to open a cohort", func() bool {
		_, err := h.OpenCohort(ctx, host.NewCohort{Queue: "q", Key: "second"})
		return errors.Is(err, drivers.ErrUnsupported)
	})
	one := host.NewMembers{Messages: []drivers.Message{{Job: "none"}}}
	if _, err := h.AddMembers(ctx, c.ID, one); !errors.Is(err, drivers.ErrUnsupported) || !strings.Contains(err.Error(), "host old") {
		t.Errorf("AddMembers() beside the older host = %v, want a refusal that names it", err)
	}
	stop()
	running.Wait()
	if added, err := h.AddMembers(ctx, c.ID, one); added.First != 0 || err != nil {
		t.Errorf("AddMembers() without the older host = %+v, %v; want the first member", added, err)
	}
}
