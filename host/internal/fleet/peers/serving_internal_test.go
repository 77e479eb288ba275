package peers

import (
	"maps"
	"strconv"
	"testing"
)

func TestServingHashFollowsTheVersions(t *testing.T) {
	var s ServingHash
	for _, digests := range []map[string]string{{}, {"a": "1"}, {"a": "1"}, {"a": "2"}, {"a": "2", "b": "2"}, {"b": "2"}, {"c": "2"}, {}} {
		if got, want := s.Of(maps.All(digests)), servingOf(HostStatus{Handlers: digests}); got != want {
			t.Errorf("the hash of %v is %s, want %s", digests, got, want)
		}
	}
}

func TestServingHashIsKeptWhileNothingChanges(t *testing.T) {
	allocations := func(jobs int) float64 {
		var s ServingHash
		digests := map[string]string{}
		for i := range jobs {
			digests[strconv.Itoa(i)] = "digest"
		}
		return testing.AllocsPerRun(100, func() { s.Of(maps.All(digests)) })
	}
	if few, many := allocations(10), allocations(500); many > few {
		t.Errorf("the hash takes %v allocations with 10 jobs, and %v with 500", few, many)
	}
}
