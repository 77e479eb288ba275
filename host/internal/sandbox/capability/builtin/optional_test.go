package builtin_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// A handler that gains a lookup still repeats the journals and records of its earlier version.
func TestLookupAfterAnUpgrade(t *testing.T) {
	e, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close(t.Context())
	before := examples["http"]
	after := before
	after.use = `await (async () => {
		try { guesthand.call("dns_lookup", { target: "shop.example" }) } catch (e) { if (e.code !== -1) throw e }
		return ` + before.use + `})()`
	s, upgraded := start(t, e, before, true, time.Minute), start(t, e, after, true, time.Minute)

	record := new(engine.Record)
	want := string(s.succeed(engine.Input{Record: record}).Output)
	if got := upgraded.succeed(stored(t, record).Input()).Output; string(got) != want {
		t.Errorf("the replay has the result %s, want %s", got, want)
	}

	s.durable = true
	in := engine.Input{Payload: []byte("sleep")}
	if r := s.run(in); !r.Asleep {
		t.Fatalf("the run ended with %+v", r.End)
	}
	made := s.made.Load()
	s.m = upgraded.m
	if s.succeed(in); s.made.Load() != made {
		t.Errorf("the resumed run made %d calls, want none", s.made.Load()-made)
	}
}
