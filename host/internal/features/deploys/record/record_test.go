package record_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

var now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func version(n int) record.Version { return record.Version{Digest: strconv.Itoa(n), Label: "first"} }

// served returns a record in which n versions have served, all at the same time of day.
func served(n int) (r record.Record) {
	for i := range n {
		r.Serve(r.Add(version(i)), now)
	}
	return r
}

func beginCanary(r *record.Record, v record.Version) {
	r.Canary = &record.Canary{Version: r.Add(v), State: record.Running}
}

func numbers(r record.Record) (all []int) {
	for _, v := range r.Versions {
		all = append(all, v.Number)
	}
	return all
}

func TestAKnownVersionKeepsItsNumber(t *testing.T) {
	r := served(3)
	again := version(0)
	again.Label = ""
	number := r.Add(again)
	v, _ := r.Version(number)
	if number != 1 || v.Label != "first" || !slices.Equal(numbers(r), []int{2, 3, 1}) {
		t.Errorf("Add() = %d with the label %q and the order %v, want 1, first and [2 3 1]", number, v.Label, numbers(r))
	}
	again.Label = "second"
	if v, _ := r.Version(r.Add(again)); v.Number != 1 || v.Label != "second" {
		t.Errorf("Add() with a label gave version %d with the label %q, want 1 and second", v.Number, v.Label)
	}
	again.Sidecar = "other"
	if number := r.Add(again); number != 4 {
		t.Errorf("Add() with another sidecar = %d, want 4", number)
	}
}

func TestPreviousHasServed(t *testing.T) {
	r := served(3)
	beginCanary(&r, version(7))
	r.EndCanary(record.Rejected, "bad", record.Counts{Failed: 3}, now)
	if r.Serving != 3 || r.Previous() != 2 || r.Running() != nil || r.Canary.Failed != 3 {
		t.Errorf("after a rejected canary, %d serves after %d with the canary %+v, want 3 after 2", r.Serving, r.Previous(), r.Canary)
	}
	r.Serve(1, now.Add(-time.Hour)) // on a host whose clock is behind
	beginCanary(&r, version(8))
	r.EndCanary(record.Accepted, "good", record.Counts{}, now)
	if r.Serving != 5 || r.Previous() != 1 {
		t.Errorf("after an accepted canary, %d serves after %d, want 5 after 1", r.Serving, r.Previous())
	}
}

func TestTrim(t *testing.T) {
	only := func(number int, need record.Need) func(record.Version) record.Need {
		return func(v record.Version) record.Need {
			if v.Number == number {
				return need
			}
			return record.Unneeded
		}
	}
	none := only(0, record.Unneeded)
	r := served(2)
	for n := range 5 {
		r.EndCanary(record.Rejected, "", record.Counts{}, now)
		beginCanary(&r, version(10+n))
	}
	if got := len(r.NeverServed()); got != 5 {
		t.Errorf("NeverServed() has %d modules, want those of the 5 canaries", got)
	}
	removed := served(3)
	removed.Serve(0, now)
	for _, c := range []struct {
		name   string
		r      record.Record
		keep   int
		needed func(record.Version) record.Need
		want   []int
	}{
		{"the last ones", served(5), 3, none, []int{3, 4, 5}},
		{"failed canaries push out neither the serving nor the previous version", r, 4, none, []int{1, 2, 6, 7}},
		{"a needed one", served(5), 2, only(1, record.Perhaps), []int{1, 4, 5}},
		{"a removed job", removed, 0, only(2, record.ToReplay), []int{2}},
	} {
		c.r.Trim(c.keep, c.needed)
		if got := numbers(c.r); !slices.Equal(got, c.want) {
			t.Errorf("%s: Trim() left %v, want %v", c.name, got, c.want)
		}
	}
	many := served(record.Max + 5)
	many.Trim(record.Kept, func(record.Version) record.Need { return record.Perhaps })
	if len(many.Versions) != record.Max || many.Versions[0].Number != 6 {
		t.Errorf("Trim() left %d needed versions from %d, want the last %d", len(many.Versions), many.Versions[0].Number, record.Max)
	}
	for _, need := range []record.Need{record.ToReplay, record.Asleep} {
		many = served(record.Max + 5)
		many.Trim(record.Kept, func(v record.Version) record.Need { return max(record.Perhaps, only(1, need)(v)) })
		if got := numbers(many); len(got) != record.Max || got[0] != 1 || got[1] != 7 {
			t.Errorf("Trim() left %d versions that begin with %v, want %d with 1, whose need is %d, and 7", len(got), got[:2], record.Max, need)
		}
	}
	many = served(record.Max + 5)
	if many.Trim(record.Kept, func(record.Version) record.Need { return record.Asleep }); len(many.Versions) != record.Max+5 {
		t.Errorf("Trim() left %d versions of sleeping messages, want all", len(many.Versions))
	}
}

func TestAVersionKeepsItsRecentLabels(t *testing.T) {
	var r record.Record
	add := func(label string) record.Version {
		v := version(1)
		v.Label = label
		r.Add(v)
		return r.Versions[0]
	}
	for _, label := range []string{"a", "b", "", "a", "c"} {
		add(label)
	}
	if v := r.Versions[0]; v.Label != "c" || !slices.Equal(v.EarlierLabels, []string{"a", "b"}) || !v.HasLabel("b") || v.HasLabel("") {
		t.Errorf("the labels are %q and %q, want c, and a and b", v.Label, v.EarlierLabels)
	}
	for size, want := range map[int]int{3: 20, 200: 5} {
		for n := range 30 {
			add(fmt.Sprintf("%0*d", size, n))
		}
		if got := len(r.Versions[0].EarlierLabels); got != want {
			t.Errorf("the version has %d earlier labels of %d bytes, want %d", got, size, want)
		}
	}
}

func TestJudge(t *testing.T) {
	rules := record.Rules{Successes: 10, Failures: 2}
	for _, c := range []struct {
		rules  record.Rules
		counts record.Counts
		want   record.State
	}{
		{rules, record.Counts{Succeeded: 9, Failed: 1, FailedBoth: 50}, record.Running},
		{rules, record.Counts{Succeeded: 10, Failed: 1}, record.Accepted},
		{rules, record.Counts{Succeeded: 10, Failed: 2}, record.Rejected},
		{record.Rules{}, record.Counts{Succeeded: 1000, Failed: 1000}, record.Running},
	} {
		if got := c.rules.Judge(c.counts); got != c.want {
			t.Errorf("%+v.Judge(%+v) = %s, want %s", c.rules, c.counts, got, c.want)
		}
	}
}

func TestOnlyTheServingAndTheLatestCheckStay(t *testing.T) {
	r := served(1)
	for _, digest := range []string{"0", "first canary", "second canary"} {
		r.NoteCheck(digest, "check of "+digest)
	}
	if want := map[string]string{"0": "check of 0", "second c": "check of second canary"}; !maps.Equal(r.Checks, want) {
		t.Errorf("the checks are %q, want %q", r.Checks, want)
	}
	if r.NoteCheck("third", ""); len(r.Checks) != 1 || r.CheckOf("0") != "check of 0" {
		t.Errorf("after a version without a check, the checks are %q", r.Checks)
	}
}

func TestSecretsOfACanaryCountOnlyIfItIsAccepted(t *testing.T) {
	for state, want := range map[record.State]string{record.Accepted: "map[A:new B:kept]", record.Rejected: "map[A:old B:kept]"} {
		r := served(1)
		r.Owner.Secrets, r.CanarySecrets = map[string][]byte{"A": []byte("old"), "B": []byte("kept")}, map[string][]byte{"A": []byte("new")}
		beginCanary(&r, version(1))
		before := r.Clone()
		r.EndCanary(state, "why", record.Counts{Failed: 1}, now)
		if got := fmt.Sprintf("%s", r.Owner.Secrets); got != want || r.CanarySecrets != nil {
			t.Errorf("%s: the secrets are %s, and those of the canary %s; want %s and none", state, got, r.CanarySecrets, want)
		}
		if want := (record.Canary{Version: 2, State: state, Ended: now, Reason: "why", Counts: record.Counts{Failed: 1}}); *r.Canary != want {
			t.Errorf("the canary is %+v, want %+v", *r.Canary, want)
		}
		if before.Running() == nil || len(before.CanarySecrets) != 1 {
			t.Errorf("%s: a clone has changed too", state)
		}
	}
}

func TestANewOwnerGetsNoEarlierVersion(t *testing.T) {
	r := served(1)
	r.Add(record.Version{Digest: "own", Owner: "next", Module: "module", Sidecar: "sidecar"})
	r.Add(record.Version{Digest: "bare", Owner: "next", Module: "other"})
	r.Own(ownership.Owner{ID: "next"})
	if got, want := record.IDs(r.Versions...), []string{"module", "sidecar", "other"}; !slices.Equal(got, want) || r.Owner.ID != "next" {
		t.Errorf("the owner %q has the contents %q, want %q", r.Owner.ID, got, want)
	}
}

func TestCountsKeepTheLatestFailure(t *testing.T) {
	c := record.Counts{Succeeded: 1, Failed: 1, FailedBoth: 1, Message: "first", Error: "trap"}
	c.Add(record.Counts{Failed: 1, Message: "second", Error: "timeout"})
	c.Add(record.Counts{Succeeded: 2, FailedBoth: 3})
	if want := (record.Counts{Succeeded: 3, Failed: 2, FailedBoth: 4, Message: "second", Error: "timeout"}); c != want {
		t.Errorf("the counts are %+v, want %+v", c, want)
	}
}
