package ledger

import "testing"

func TestFullBufferTakesTheRunsOfQuietHolders(t *testing.T) {
	l := &Ledger{holders: holders{exist: func() bool { return true }}} // it has no writer
	l.SetOwners(func(job string) string { return job })
	result := make([]byte, 1<<20)
	for range 2 * defaultWaiting / len(result) {
		l.Record(Row{Job: "eve", Result: result})
	}
	_, before := l.Dropped()
	l.Record(Row{Job: "acme", Result: result})
	if _, after := l.Dropped(); before == 0 || after != before {
		t.Errorf("%d runs of the greedy holder and %d of the quiet one were dropped, want some and none", before, after-before)
	}
}
