package natsdriver

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
)

// A pump has requested 10 messages and 100 bytes. Only an orderly end of the request leaves the consumer trusted.
func TestPumpNotices(t *testing.T) {
	type result struct {
		outstanding                 int
		verify, disturbed, oversize bool
	}
	for _, tc := range []struct {
		status, description, unsent, unsentBytes string
		want                                     result
	}{
		{"100", "Idle Heartbeat", "", "", result{outstanding: 10}},
		{"408", "Request Timeout", "4", "", result{outstanding: 6}},
		{"408", "Request Timeout", "", "", result{verify: true, disturbed: true}},
		{"409", "Batch Completed", "0", "", result{outstanding: 10}},
		{"409", "Message Size Exceeds MaxBytes", "3", "20", result{outstanding: 7}},
		{"409", "Message Size Exceeds MaxBytes", "10", "100", result{oversize: true}},
		{"409", "Exceeded MaxWaiting", "", "", result{verify: true}},
		{"400", "Bad Request", "4", "", result{verify: true}},
		{"409", "Leadership Change", "4", "", result{verify: true, disturbed: true}},
	} {
		p := &pump{scope: &scope{log: slog.New(slog.DiscardHandler)}, outstanding: 10, askedBytes: 100}
		began := time.Now()
		p.arrived(&nats.Msg{Header: nats.Header{"Status": {tc.status}, "Description": {tc.description},
			"Nats-Pending-Messages": {tc.unsent}, "Nats-Pending-Bytes": {tc.unsentBytes}}})
		got := result{p.outstanding, p.verify, p.disturbedSince(began), p.oversize}
		if got != tc.want || p.retryAt.After(began) != tc.want.verify {
			t.Errorf("after the notice %s %s, the pump has %+v and waits until %s, want %+v and a wait only with verify",
				tc.status, tc.description, got, p.retryAt, tc.want)
		}
	}
}

func TestPumpFindsUnusedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		old := now.Add(-time.Minute)
		for name, tc := range map[string]struct {
			p    *pump
			want int
		}{
			"a short pause":     {&pump{left: now, buf: []arrival{{at: now}}}, 0},
			"a long pause":      {&pump{left: old, buf: []arrival{{at: now}}}, 1},
			"a long Receive":    {&pump{left: old, receiving: true, buf: []arrival{{at: now}}}, 0},
			"an old message":    {&pump{receiving: true, buf: []arrival{{at: old}, {at: now}}}, 2},
			"a stuck message":   {&pump{receiving: true, buf: []arrival{{at: old, inspected: true}}}, 0},
			"a late message":    {&pump{receiving: true, buf: []arrival{{at: old, late: true}}}, 0},
			"a pending backoff": {&pump{left: old, retryAt: now.Add(time.Second), buf: []arrival{{at: old}}}, 0},
		} {
			kept := len(tc.p.buf) - tc.want
			got := len(tc.p.takeUnused(time.Second, 10*time.Second))
			if got != tc.want || tc.p.waiting() != kept {
				t.Errorf("takeUnused() with %s = %d messages and keeps %d, want %d and %d", name, got, tc.p.waiting(), tc.want, kept)
			}
		}
	})
}

// Only a stuck message whose lease is between a third and its end is renewed, and then not again.
func TestPumpRenewsStuckMessages(t *testing.T) {
	now := time.Now()
	p := &pump{buf: []arrival{{msg: &nats.Msg{}, at: now.Add(-20 * time.Second)}}}
	for _, age := range []time.Duration{9, 10, 30} {
		p.buf = append(p.buf, arrival{msg: &nats.Msg{}, at: now.Add(-age * time.Second), inspected: true})
	}
	due := p.dueForRenewal(now, 30*time.Second)
	if len(due) != 1 || due[0] != p.buf[2].msg {
		t.Fatalf("dueForRenewal() = %d messages, want only the stuck one that is 10 s old", len(due))
	}
	p.renewed(due[0], now)
	if again := p.dueForRenewal(now, 30*time.Second); len(again) != 0 {
		t.Errorf("dueForRenewal() after a renewal = %d messages, want 0", len(again))
	}
}
