package builtin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// successRules are the part of the suite which says that a success means that the work is done.
func successRules(t *testing.T, e *engine.Engine, k *capability.Kind) {
	t.Run(k.Name+"/swallowed refusal", func(t *testing.T) {
		x := exampleOf(k)
		x.use = `await (async () => {
			if (m.text === "strict") guesthand.call("run_strict");
			try { ` + x.use + ` } catch {}
		})()`
		s := start(t, e, x, false, time.Minute)
		r := s.run(engine.Input{Payload: []byte("strict")})
		if r.End.Outcome.Kind != abi.Permanent || !strings.Contains(r.End.Text, k.Key) {
			t.Errorf("a strict run ended with %+v, want a permanent failure that names %s", r.End, k.Key)
		}
		s.succeed(engine.Input{})
		if got := s.m.Troubles(); len(got) != 1 || !strings.Contains(got[0].Cause, k.Key) {
			t.Errorf("Troubles() = %+v, want one that names %s", got, k.Key)
		}
	})
	t.Run(k.Name+"/unfinished work", func(t *testing.T) {
		x := exampleOf(k)
		x.use = `void setTimeout(async () => { ` + x.use + ` }, 10)`
		s := start(t, e, x, true, time.Minute)
		r := s.succeed(engine.Input{})
		if done := int(s.made.Load()) + len(r.Sends); done != 1+x.more {
			t.Errorf("the run succeeded after %d calls, want %d", done, 1+x.more)
		}
		if !x.hangs {
			return
		}
		s = start(t, e, x, true, 2*time.Second)
		s.hang = true
		if r := s.run(engine.Input{}); r.End.Cause != abi.Timeout {
			t.Errorf("with a call that hangs, the run ended with %+v, want a timeout", r.End)
		}
	})
}
