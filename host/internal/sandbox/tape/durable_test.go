package tape

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// calls returns a script that posts to each target, and ends in the given way.
func calls(end abi.End, targets ...string) func(*guest) {
	return func(g *guest) {
		for _, target := range targets {
			g.call(post, target)
		}
		g.ending.End = end
	}
}

func TestDurableRunGoesOn(t *testing.T) {
	scenario(t, "where the last one was cut off", func(t *testing.T) {
		m := newMessage(t)
		script := func(g *guest) {
			g.see("%v", g.Check(kind, func() error { return fmt.Errorf("refused in run %d", m.runs) }))
			eventful(g)
		}
		first := m.run(func(g *guest) {
			script(g)
			g.ending.End = crash
		})
		m.wrote("refused call answer tick call call sync wait wait answer! answer call answer")
		time.Sleep(time.Hour)
		var record Record
		m.options.Record = &record
		finish := func(g *guest) {
			script(g)
			g.see("clocks %d %d, deadline %d", g.Now(), g.Monotonic(), g.Deadline())
			g.call(post, "new")
		}
		second := m.run(func(g *guest) {
			checktest.Equal(t, "Silent() while it repeats", g.Silent(), true)
			checktest.Equal(t, "Omits() of the next call", g.Omits(&capability.Call{Name: "get"}), false)
			checktest.Equal(t, "Omits() of another call", g.Omits(&capability.Call{Name: "post"}), true)
			finish(g)
			checktest.Equal(t, "Silent() when it is live", g.Silent(), false)
			checktest.Equal(t, "Omits() when it is live", g.Omits(&capability.Call{Name: "post"}), false)
		})
		m.wrote("tick call sync answer!") // the guest's computing has taken real time again
		n := len(first.seen)
		checktest.Equal(t, "what the second run has seen before it became live", second.seen[:n-1], first.seen[:n-1])
		checktest.Equal(t, "the second run's clocks", second.seen[n],
			fmt.Sprintf("clocks %d 5900000001, deadline %d", second.began.UnixNano()+200e6, second.began.Add(timeout).UnixNano()))
		checktest.Equal(t, "the second run's calls", second.made, []string{"new"})
		checktest.Equal(t, "the runs that it has become", second.attempts, []int{1, 2})
		checktest.Equal(t, "its input", fmt.Sprintf("%s, %s, %t", second.given.State, second.given.Mark, second.Reseeded()), "first state, first mark, true")
		checktest.Equal(t, "its end", second.end, success)

		replay := play(Options{Replay: &record}, finish)
		checktest.Equal(t, "what a replay of both runs has seen", replay.seen, second.seen)
		checktest.Equal(t, "the runs that the replay has become", replay.attempts, []int{1, 2})
		checktest.Equal(t, "the replay's Durable()", replay.Durable(), true)
	})

	scenario(t, "an unanswered write is made again with its key", func(t *testing.T) {
		m := newMessage(t)
		m.options.Reads = []string{"search"}
		var keys []string
		script := func(g *guest) {
			g.respond = func(x *Exchange) { keys = append(keys, x.Key) }
			g.call(post, "search")
			g.call(post, "pay")
			g.start(post, "pay", "")
			g.ending.End = crash
		}
		m.run(script)
		m.wrote("call answer call sync answer! call sync")
		m.run(script)
		if len(keys) != 4 || keys[0] != "" || len(keys[1]) != 32 || keys[1] == keys[2] || keys[2] != keys[3] {
			t.Errorf("the keys are %q, want none for the read, two different ones, and the last one again", keys)
		}
	})

	scenario(t, "a cancelled call is not made again", func(t *testing.T) {
		m := newMessage(t)
		m.run(func(g *guest) {
			x := g.start(get, "slow", "")
			time.Sleep(5 * time.Second)
			g.Left(x)
			g.ending.End = crash
		})
		checktest.Equal(t, "TimedOut() of the stored answer", m.steps[2].Answer.TimedOut(), true)
		second := m.run(func(g *guest) {
			x := g.start(get, "slow", "")
			checktest.Equal(t, "Poll() with a timer before the cancellation", g.Poll(&Poll{Calls: []*Exchange{x}, After: 5 * time.Second}), true)
			checktest.Equal(t, "Monotonic() after it", g.Monotonic(), 5e9+1)
			checktest.Equal(t, "the next Poll()", g.Poll(&Poll{Calls: []*Exchange{x}}), false)
		})
		checktest.Equal(t, "the second run's calls", second.made, nil)
	})

	scenario(t, "what a run learned after its last step is forgotten", func(t *testing.T) {
		m := newMessage(t)
		script := func(refusal error) func(*guest) {
			return func(g *guest) {
				g.call(post, "a")
				g.see("%v", g.Check(kind, func() error { return refusal }))
				g.call(post, "b")
			}
		}
		m.run(func(g *guest) {
			g.call(post, "a")
			g.see("%v", g.Check(kind, func() error { return io.EOF }))
		})
		m.run(script(nil))
		checktest.Equal(t, "the check in the third run", m.run(script(io.EOF)).seen[1], "<nil>")
	})

	scenario(t, "a version that polls more", func(t *testing.T) {
		m := newMessage(t)
		script := func(polls int) func(*guest) {
			return func(g *guest) {
				for _, target := range []string{"a", "b"} {
					x := g.start(get, target, "")
					for range polls {
						g.see("%t", g.Poll(&Poll{Calls: []*Exchange{x}, After: time.Millisecond}))
					}
					g.take(x)
					polls = min(polls-1, 1)
				}
			}
		}
		m.run(script(1))
		seen := m.run(script(3)).seen
		checktest.Equal(t, "which polls the timer has ended", []string{seen[0], seen[1], seen[2], seen[4]}, []string{"true", "true", "false", "false"})
	})

	scenario(t, "a version that polls less", func(t *testing.T) {
		m := newMessage(t)
		m.run(func(g *guest) {
			for _, target := range []string{"a", "b"} {
				x := g.start(get, target, "")
				g.Poll(&Poll{Calls: []*Exchange{x}, After: -1})
				g.take(x)
			}
		})
		second := m.run(func(g *guest) {
			g.call(get, "a")
			g.call(get, "b")
			checktest.Equal(t, "Silent() after the last answer", g.Silent(), false)
			g.call(get, "c")
		})
		checktest.Equal(t, "the second run's calls", second.made, []string{"c"})
		checktest.Equal(t, "its end", second.end, success)
	})
}

func TestLeavingThePath(t *testing.T) {
	after := func(t *testing.T, version string) *message {
		m := newMessage(t)
		m.run(calls(crash, "a", "b?key=secret"))
		m.next.Digest = version
		return m
	}
	scenario(t, "another call", func(t *testing.T) {
		g := after(t, "v2").run(calls(success, "a", "c"))
		failsWith(t, g, "call 2 was post b [", "] in version v1, and is post c [", "] in version v2")
		checktest.Equal(t, "Difference.Digest", g.Difference.Digest, "v1")
		checktest.Equal(t, "the calls", g.made, nil)
	})
	scenario(t, "a long sleep", func(t *testing.T) {
		failsWith(t, after(t, "v2").run(func(g *guest) { g.nap(time.Minute) }), "call 1 was post a", "is a sleep of 1m0s")
	})
	scenario(t, "an early success", func(t *testing.T) {
		failsWith(t, after(t, "v1").run(calls(success, "a")), "call 2 was post b", "is the end of the run (success)")
	})
	scenario(t, "an early failure of a new version", func(t *testing.T) {
		failsWith(t, after(t, "v2").run(calls(retry, "a")), "is the end of the run")
	})
	scenario(t, "an early failure of the same version, or an interruption, stands", func(t *testing.T) {
		checktest.Equal(t, "the end of the same version", after(t, "v1").run(calls(retry, "a")).end, retry)
		checktest.Equal(t, "the end of an interrupted version", after(t, "v2").run(calls(crash, "a")).end, crash)
	})
}

func TestDurableSleep(t *testing.T) {
	delay := func(d time.Duration, text string) abi.Outcome {
		return abi.Outcome{Kind: abi.Delay, Code: abi.CodeDelay, Delay: d, Text: text}
	}
	sleeper := func(naps ...time.Duration) func(*guest) {
		return func(g *guest) {
			g.call(post, "before")
			for _, d := range naps {
				g.nap(d)
			}
			g.call(post, "after")
		}
	}
	scenario(t, "a long one ends the run", func(t *testing.T) {
		m := newMessage(t)
		first := m.run(sleeper(time.Hour))
		checktest.Equal(t, "the outcome", first.end.Outcome, delay(time.Hour, "the handler sleeps"))
		checktest.Equal(t, "Asleep", first.Asleep, true)
		m.wrote("call sync answer! sleep sync")
		time.Sleep(time.Hour)
		asleep := slices.Clone(m.steps)

		m.options.Record = new(Record)
		checktest.Equal(t, "the next run's calls", m.run(sleeper(time.Hour)).made, []string{"after"})
		checktest.Equal(t, "the recorded Sleeps", m.options.Record.Sleeps, []time.Duration{time.Hour})
		checktest.Equal(t, "the end of a later version without the sleep", m.run(sleeper()).end, success)

		for _, naps := range [][]time.Duration{{30 * time.Minute, 30 * time.Minute}, {time.Second}} {
			m.steps = slices.Clone(asleep)
			checktest.Equal(t, fmt.Sprint("the calls of a version that sleeps for ", naps), m.run(sleeper(naps...)).made, []string{"after"})
		}
		m.steps = slices.Clone(asleep)
		failsWith(t, m.run(sleeper()), "call 2 was a sleep in version")
		m.steps = slices.Clone(asleep)
		checktest.Equal(t, "the end of a version that returns after a shorter sleep", m.run(func(g *guest) {
			g.call(post, "before")
			g.nap(time.Second)
		}).end, success)
	})
	scenario(t, "a short one is waited for before the next call", func(t *testing.T) {
		g := newMessage(t).run(func(g *guest) {
			g.nap(5 * time.Second)
			checktest.Equal(t, "the real time after the sleep", time.Since(g.began), 0)
			checktest.Equal(t, "Monotonic()", g.Monotonic(), 5e9+1)
			checktest.Equal(t, "Silent()", g.Silent(), false)
			checktest.Equal(t, "the answer to the next call", g.call(get, "a"), "a@00:00:05")
		})
		checktest.Equal(t, "the end", g.end, success)
	})
	scenario(t, "one beside an open call really waits", func(t *testing.T) {
		newMessage(t).run(func(g *guest) {
			g.start(get, "a", "")
			g.nap(5 * time.Second)
			checktest.Equal(t, "the real time after the sleep", time.Since(g.began), 5*time.Second)
		})
	})
	scenario(t, "short ones that leave too little time end the run", func(t *testing.T) {
		checktest.Equal(t, "the outcome with 8 s left", newMessage(t).run(sleeper(21*time.Second)).end, success)
		checktest.Equal(t, "the outcome with 7 s left", newMessage(t).run(sleeper(11*time.Second, 11*time.Second)).end.Outcome,
			delay(22*time.Second, "the handler sleeps"))
	})
	scenario(t, "a timeout far ahead gets a hint", func(t *testing.T) {
		g := newMessage(t).run(func(g *guest) {
			g.nap(15 * time.Second)
			g.nap(15 * time.Second)
			checktest.Equal(t, "Silent()", g.Silent(), true)
			panic(timedOut)
		})
		checktest.Equal(t, "the text", g.end.Text, "(the handler's timers go off too often during a long sleep; stop them before it)")
	})
	scenario(t, "a year is the limit", func(t *testing.T) {
		checktest.Equal(t, "Asleep after a year's sleep", newMessage(t).run(sleeper(abi.MaxDelay)).Asleep, true)
		failsWith(t, newMessage(t).run(sleeper(time.Second, abi.MaxDelay)), "sleeps for 8760h0m1s, which is over the limit")
	})
	scenario(t, "a wait for a signal", func(t *testing.T) {
		m := newMessage(t)
		script := func(g *guest) {
			x := &Exchange{Exchange: capability.Exchange{Kind: kind, Op: await, Call: capability.Call{Name: "await", Target: "ok", TTL: time.Hour}}}
			g.Ask(x)
			payload, err := g.Await(&x.Exchange, "it waits")
			g.see("%s %v", payload, err)
		}
		m.signal = func() ([]byte, error) { return nil, drivers.ErrNotFound }
		first := m.run(script)
		checktest.Equal(t, "the outcome", first.end.Outcome, delay(time.Hour, "it waits"))
		checktest.Equal(t, "Awaits", first.Awaits, "ok")
		checktest.Equal(t, "the stored time of the call", m.steps[1].Call.At, first.began.UnixNano())
		time.Sleep(40 * time.Minute)
		checktest.Equal(t, "the outcome of an early run", m.run(script).end.Outcome, delay(20*time.Minute, "it waits"))
		time.Sleep(20 * time.Minute)
		checktest.Equal(t, "the result after the time", m.run(script).seen, []string{" the signal did not come in time"})
		m.signal = func() ([]byte, error) { return []byte("yes"), nil }
		checktest.Equal(t, "the result with a signal", m.run(script).seen, []string{"yes <nil>"})
		m.signal = func() ([]byte, error) { return nil, ErrBadSignal }
		failsWith(t, m.run(script), ErrBadSignal.Error())
	})
}

func TestJournalFails(t *testing.T) {
	away := abi.End{Cause: abi.Interrupted, Text: "the message's journal is not available: EOF"}
	for name, c := range map[string]struct {
		err     error
		takes   time.Duration
		stopped bool
		want    abi.End
		resumes int // Resume would turn a missed deadline into the handler's failure
	}{
		"taken":            {err: ErrTaken, want: abi.End{Cause: abi.LeaseLost, Text: ErrTaken.Error()}, resumes: 1},
		"full":             {err: ErrJournalFull, want: permanent(ErrJournalFull.Error()), resumes: 1},
		"away":             {err: io.EOF, want: away, resumes: 1},
		"slow":             {err: io.EOF, takes: slowJournal, want: away},
		"slow and stopped": {err: io.EOF, takes: slowJournal, stopped: true, want: away, resumes: 1},
	} {
		scenario(t, name, func(t *testing.T) {
			m := newMessage(t)
			m.sync = func() error {
				time.Sleep(c.takes)
				return c.err
			}
			g := m.run(func(g *guest) {
				g.stopped = c.stopped
				g.call(post, "pay")
			})
			checktest.Equal(t, "the end", g.end, c.want)
			checktest.Equal(t, "the calls", g.made, nil)
			checktest.Equal(t, "the calls of Resume", g.resumes, c.resumes)
			checktest.Equal(t, "NoJournal", g.NoJournal, errors.Is(c.err, io.EOF))
		})
	}
}

func TestTentativeCalls(t *testing.T) {
	scenario(t, "are stored with their commit, before the next other call", func(t *testing.T) {
		m := newMessage(t)
		g := m.run(func(g *guest) {
			g.call(query, "INSERT")
			m.wrote("")
			g.call(get, "a")
			g.call(query, "UPDATE")
		})
		m.wrote("call answer sync verdict call answer")
		name := m.steps[1].Commit
		checktest.Equal(t, "the commits", g.commits, []string{name})
		checktest.Equal(t, "the commit of the answer, and of the next call", []string{m.steps[2].Commit, m.steps[4].Commit}, []string{name, ""})
		checktest.Equal(t, "the verdict", *m.steps[3].Verdict, Verdict{name, true})
	})
	scenario(t, "are committed before a sleep", func(t *testing.T) {
		m := newMessage(t)
		m.run(func(g *guest) {
			g.call(query, "INSERT")
			g.nap(time.Hour)
		})
		m.wrote("call answer sync verdict sleep sync")
	})
	for midStep, want := range map[bool]string{false: "call sync call answer sync verdict answer!", true: "call sync"} {
		scenario(t, fmt.Sprint("a write's answer arrives with MidStep ", midStep), func(t *testing.T) {
			m := newMessage(t)
			m.run(func(g *guest) {
				x := g.start(post, "pay", "")
				g.call(query, "INSERT")
				g.midStep = midStep
				g.take(x)
			})
			m.wrote(want)
		})
	}
	scenario(t, "have a limit", func(t *testing.T) {
		body := make([]byte, maxHeld)
		g := newMessage(t).run(func(g *guest) {
			x := g.start(query, "SELECT", "")
			x.Answer.Body = body
			g.Answered(x)
			g.call(get, "a")
		})
		failsWith(t, g, "journal is full: the answers between two requests may have 64")
		checktest.Equal(t, "the commits", g.commits, nil)
	})
}

func TestSettingsStay(t *testing.T) {
	reads := func(values map[string]string) func(*guest) {
		return func(g *guest) {
			for _, name := range []string{"a", "b"} {
				value, ok := g.Setting(values, name)
				g.see("%s %t %t", value, ok, g.Lacks(name))
			}
			g.see("%s", g.Environment(values))
			g.call(post, "x")
		}
	}
	changed := map[string]string{"a": "2", "b": "2"}
	scenario(t, "between runs, until a replay of the dead letter", func(t *testing.T) {
		m := newMessage(t)
		m.run(reads(map[string]string{"a": "1"}))
		checktest.Equal(t, "the second run's settings", m.run(reads(changed)).seen[:3], []string{"1 true false", " false true", "[a=2 b=2]"})
		m.next.Tally.Prior = 2
		checktest.Equal(t, "a replayed dead letter's settings", m.run(reads(changed)).seen[:2], []string{"2 true false", "2 true false"})

		strict := SettingsOf(m.steps, true).Over(changed)
		checktest.Equal(t, "the values for a strict run", strict, map[string]string{"a": "1", EnvironmentName: "a=1\x00"})
		checktest.Equal(t, "its Environment()", (*Tape)(nil).Environment(strict), []string{"a=1"})
		checktest.Equal(t, "the handler's own values", changed["a"], "2")
	})
	scenario(t, "an image with other values cannot be used", func(t *testing.T) {
		m := newMessage(t)
		m.image = &Image{Clock: 1, Settings: Settings{"a": new("1"), EnvironmentName: new("old")}}
		m.run(calls(crash, "x"))
		m.image.Settings[EnvironmentName] = new("new")
		checktest.Equal(t, "the end with another environment", m.run(calls(success, "x")).end, success)
		for _, value := range []*string{new("2"), nil} {
			m.image.Settings["a"] = value
			failsWith(t, m.run(calls(success, "x")), "config.a was one value")
		}
	})
	checktest.Equal(t, "the strict settings of a released host's journal", SettingsOf([]Step{{Run: &RunStart{}}}, true), Settings{EnvironmentName: new("")})
	checktest.Equal(t, "Over(nil)", Settings{"a": new("1")}.Over(nil), map[string]string{"a": "1"})
}

func TestSecretsMayChange(t *testing.T) {
	usual := RunStart{Digest: "v1", Secrets: "s1", SecretNames: "n1"}
	rotated := RunStart{Digest: "v1", Secrets: "s2", SecretNames: "n1"}
	added := RunStart{Digest: "v1", Secrets: "s2", SecretNames: "n2"}
	released := RunStart{Digest: "v1"}
	replayed := rotated
	replayed.Tally.Prior = 1
	strict := replayed
	strict.Strict = true
	for name, c := range map[string]struct {
		then, now RunStart
		target    string // the first run has called "api/oldtoken?sig=1"
		same      bool
	}{
		"nothing has changed":                 {usual, usual, "api/oldtoken?sig=2", false},
		"a secret has a new value":            {usual, rotated, "other", true},
		"so has the module":                   {usual, RunStart{Digest: "v2", Secrets: "s2", SecretNames: "n1"}, "other", false},
		"a further secret, another query":     {usual, added, "api/oldtoken?sig=2", true},
		"a further secret, another path":      {usual, added, "other", false},
		"a replayed dead letter":              {usual, replayed, "other", false},
		"a replayed dead letter's strict run": {usual, strict, "other", true},
		"a released host, a secret in a path": {released, usual, "api/newtoken?sig=2", true},
		"a released host, another path":       {released, usual, "web/newtoken", false},
	} {
		scenario(t, name, func(t *testing.T) {
			m := newMessage(t)
			m.next = c.then
			m.run(calls(crash, "api/oldtoken?sig=1"))
			m.next = c.now
			m.options.Secrets = secrets.NewScrubber(map[string]string{"token": "newtoken"})
			checktest.Equal(t, "whether the call counts as the same", m.run(calls(success, c.target)).Difference == nil, c.same)
		})
	}
}

func TestExpiredCredentials(t *testing.T) {
	// refused gets a token in one run, and has it refused in the next.
	refused := func(t *testing.T, login *capability.Op) (*message, *guest) {
		m := newMessage(t)
		m.run(func(g *guest) { g.call(login, "login?x") })
		return m, m.run(func(g *guest) {
			token := g.call(login, "login?x")
			g.respond = func(x *Exchange) { x.Expired = []string{token, "log", "unknown"} }
			g.call(get, "api")
			g.ending.End = retry
		})
	}
	for status, want := range map[int]string{http.StatusOK: "login?x@00:00:02", http.StatusBadRequest: "login?x@00:00:00"} {
		scenario(t, fmt.Sprint("a read is made again, with the status ", status), func(t *testing.T) {
			m, g := refused(t, get)
			checktest.Equal(t, "the text", g.end.Text, "failed")
			m.next.Expired = m.steps[len(m.steps)-1].Answer.Expired
			checktest.Equal(t, "the stored Expired", m.next.Expired, []int{0})
			m.run(func(g *guest) {
				g.respond = func(x *Exchange) { x.Answer.Status = status }
				checktest.Equal(t, "the token", g.call(get, "login?x"), want)
			})
			m.wrote("")
		})
	}
	scenario(t, "a write is not made again", func(t *testing.T) {
		m, g := refused(t, post)
		if want := "failed (an earlier run got the refused token from login;"; !strings.HasPrefix(g.end.Text, want) {
			t.Errorf("the text is %q, want %q at its beginning", g.end.Text, want)
		}
		m.next.Expired = []int{0}
		checktest.Equal(t, "the next run's calls", m.run(calls(crash, "login?x")).made, nil)
	})
}

func TestStoredAnswers(t *testing.T) {
	for _, c := range []struct {
		answer StepAnswer
		want   [3]bool
	}{
		{StepAnswer{Status: 399}, [3]bool{true, false, false}},
		{StepAnswer{Status: 400}, [3]bool{}},
		{StepAnswer{Error: "x", Kind: capability.ErrTimedOut.Error()}, [3]bool{false, true, false}},
		{StepAnswer{Error: "x", Kind: capability.ErrNotInTime.Error()}, [3]bool{false, false, true}},
	} {
		a := &c.answer
		checktest.Equal(t, fmt.Sprintf("Worked, TimedOut and NoSignal of %+v", a), [3]bool{a.Worked(), a.TimedOut(), a.NoSignal()}, c.want)
	}
	if err := new(callSum).UnmarshalText([]byte("abcd")); err == nil {
		t.Error("UnmarshalText() of a short sum succeeded, want an error")
	}
}
