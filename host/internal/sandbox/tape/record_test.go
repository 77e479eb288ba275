package tape

import (
	"bytes"
	crand "crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

func (g *guest) draw(n int) string {
	b := make([]byte, n)
	if _, err := io.ReadFull(g.Random(), b); err != nil {
		panic(err)
	}
	g.see("random %x", b)
	return string(b)
}

// eventful does one of each thing that a tape must repeat. It takes 5.7 seconds.
func eventful(g *guest) {
	g.draw(8)
	g.call(get, "a")
	g.Now()
	time.Sleep(200 * time.Millisecond) // the guest computes
	g.see("clocks %d %d", g.Now(), g.Monotonic())
	g.nap(2 * time.Second)
	g.see("after a sleep %d", g.Now())

	slow := g.start(get, "slow", "")
	fast := g.start(post, "fast", "body")
	for _, after := range []time.Duration{time.Second / 2, -1} {
		due := g.Poll(&Poll{Calls: []*Exchange{slow, fast}, After: after})
		g.see("poll: due %t, slow %t, fast %t at %d", due, slow.Done, fast.Done, g.Now())
	}
	g.take(fast)
	g.take(slow)

	g.respond = func(x *Exchange) {
		x.Answer = nil
		x.Err = fmt.Errorf("no luck: %w", capability.ErrTimedOut)
	}
	g.call(get, "broken")
	g.respond = nil
}

func TestReplayRepeatsARun(t *testing.T) {
	scenario(t, "everything", func(t *testing.T) {
		var record, again Record
		finish := func(g *guest) {
			eventful(g)
			g.ending.Output = []byte("output")
			g.ending.State = []byte("new")
			g.ending.StateWritten = true
			g.ending.Sends = []capability.Send{{Queue: "q", Message: drivers.Message{Payload: []byte("sent"), Headers: drivers.Header{"A": {"1"}}}}}
		}
		first := play(Options{Record: &record}, finish)
		first.ending.Sends[0].Message.Headers["A"] = nil
		began := first.began.UnixNano()
		at := func(ms int64) int64 { return began + ms*1e6 }
		checktest.Equal(t, "Began", record.Began, began)
		checktest.Equal(t, "Deadline", record.Deadline, at(30_000))
		checktest.Equal(t, "Ticks", record.Ticks, []Tick{{At: at(1200), Events: 1, Reads: 3}})
		checktest.Equal(t, "Waits", record.Waits, []Wait{{At: at(3700), Due: true}, {At: at(4700), Ready: []uint32{3}}})
		checktest.Equal(t, "the third call's body", string(record.Calls[2].Body), "body")
		checktest.Equal(t, "the failed call's answer", *record.Calls[3].Answer, capability.Answer{At: at(5700), Error: "no luck: timed out", Kind: "timed out"})
		checktest.Equal(t, "the message", fmt.Sprintf("%s %s %s %s", record.ID, record.Payload, record.State, record.Mark), "7 payload state mark")
		checktest.Equal(t, "the result", fmt.Sprintf("%s %s %t", record.Output, record.NewState, record.StateWritten), "output new true")
		checktest.Equal(t, "the headers of a send that the host has changed later", record.Sends[0].Message.Headers, drivers.Header{"A": {"1"}})
		checktest.Equal(t, "End", record.End, success)
		checktest.Equal(t, "Size()", record.Size(), 551)
		checktest.Equal(t, "the clocks after computing", first.seen[2], fmt.Sprintf("clocks %d 1200000001", at(1200)))

		time.Sleep(time.Hour)
		second := play(Options{Replay: &record, Record: &again}, finish)
		checktest.Equal(t, "the calls that the replay has made", second.made, nil)
		checktest.Equal(t, "what the replay has seen", second.seen, first.seen)
		checktest.Equal(t, "the replay's Deadline()", second.Deadline(), record.Deadline)
		checktest.Equal(t, "the replay's Waits", again.Waits, record.Waits)
		checktest.Equal(t, "the replay's Ticks", again.Ticks, record.Ticks)
		checktest.Equal(t, "the replay's Durable()", second.Durable(), false)

		other := play(Options{Record: new(Record)}, eventful)
		if other.seen[0] == first.seen[0] {
			t.Errorf("two live runs both saw %q, want different numbers", other.seen[0])
		}
	})

	scenario(t, "refused sends", func(t *testing.T) {
		var record, again Record
		send := func(refusals ...error) func(*guest) {
			return func(g *guest) {
				for _, err := range refusals {
					g.see("%v", g.Check(kind, func() error { return err }))
				}
			}
		}
		play(Options{Record: &record}, send(nil, capability.ErrNotGranted, nil))
		checktest.Equal(t, "Refused", record.Refused, []RefusedSend{{1, "not granted", "not granted"}})
		replay := play(Options{Replay: &record, Record: &again}, send(io.EOF, nil, io.EOF))
		checktest.Equal(t, "the replayed checks", replay.seen, []string{"<nil>", "not granted", "<nil>"})
	})
}

func TestReplayOfAnotherVersion(t *testing.T) {
	recorded := func() *Record {
		record := new(Record)
		play(Options{Record: record}, func(g *guest) {
			g.take(g.start(post, "a", "1"))
			g.take(g.start(post, "a", "2"))
			g.start(get, "never", "")
		})
		return record
	}
	scenario(t, "calls are matched by body, then by target", func(t *testing.T) {
		play(Options{Replay: recorded()}, func(g *guest) {
			checktest.Equal(t, "Omits(post) at first", g.Omits(&capability.Call{Name: "post"}), false)
			checktest.Equal(t, "the answer for the same body", g.take(g.start(post, "a", "2")), "a2@00:00:00")
			checktest.Equal(t, "the answer for another target", g.take(g.start(post, "b", "1")), "not available: the recorded run did not ask for this")
			checktest.Equal(t, "the answer for another body", g.take(g.start(post, "a", "3")), "a1@00:00:00")
			checktest.Equal(t, "Omits(post) at last", g.Omits(&capability.Call{Name: "post"}), true)
		})
	})
	scenario(t, "an operation can answer unrecorded calls", func(t *testing.T) {
		play(Options{Replay: recorded()}, func(g *guest) {
			checktest.Equal(t, "the answer", g.call(&capability.Op{Name: "x", Unrecorded: func() error { return nil }}, "a"), "")
			checktest.Equal(t, "the error", g.call(&capability.Op{Name: "x", Unrecorded: func() error { return io.EOF }}, "a"), "EOF")
		})
	})
	scenario(t, "waits without an end time out", func(t *testing.T) {
		checktest.Equal(t, "the end after an unanswered call", play(Options{Replay: recorded()}, func(g *guest) { g.call(get, "never") }).end, timedOut)
		checktest.Equal(t, "the end after a sleep to the deadline", play(Options{Replay: recorded()}, func(g *guest) { g.nap(timeout) }).end, timedOut)
		checktest.Equal(t, "the end after a shorter sleep", play(Options{Replay: recorded()}, func(g *guest) { g.nap(timeout - 1) }).end, success)
	})
	scenario(t, "an unrecorded poll gets the oldest call", func(t *testing.T) {
		play(Options{Replay: recorded()}, func(g *guest) {
			calls := []*Exchange{g.start(post, "a", "1"), g.start(post, "a", "2")}
			checktest.Equal(t, "Poll() of a stream", g.Poll(&Poll{Stream: true, After: time.Second}), false)
			due := g.Poll(&Poll{Calls: calls, After: time.Second})
			checktest.Equal(t, "due, and which calls are done", []bool{due, calls[0].Done, calls[1].Done}, []bool{false, true, false})
		})
	})
}

func TestCallsAreRecordedAsNoted(t *testing.T) {
	var record Record
	body := []byte("body")
	op := &capability.Op{Name: "x", Noted: func(c capability.Call) capability.Call {
		c.Target = "noted"
		return c
	}}
	play(Options{Record: &record}, func(g *guest) {
		g.Ask(&Exchange{Exchange: capability.Exchange{Op: op, Call: capability.Call{Target: "secret", Body: body}}})
		clear(body)
	})
	checktest.Equal(t, "the recorded calls", record.Calls, []capability.Call{{Target: "noted", Body: []byte("body")}})
}

func TestIncompleteRecords(t *testing.T) {
	for want, script := range map[string]func(*guest){
		"the run did not come to its own end: interrupted": func(g *guest) { g.ending.End = crash },
		"the host was stopping":                            func(g *guest) { g.ending.ToldToStop = true },
		"the record would be over":                         func(g *guest) { g.ending.Output = make([]byte, MaxRecord-len("payload")+1) },
		"the first reason": func(g *guest) {
			g.GiveUp("the first reason")
			g.GiveUp("the second reason")
		},
	} {
		var record Record
		play(Options{Record: &record}, script)
		if !strings.HasPrefix(record.Incomplete, want) {
			t.Errorf("Incomplete = %q, want %q", record.Incomplete, want)
		}
		checktest.Equal(t, "the rest of the record", record, Record{ID: "7", Job: "job", Incomplete: record.Incomplete})
	}
	var record Record
	play(Options{Record: &record}, func(g *guest) { g.ending.Output = make([]byte, MaxRecord-len("payload")) })
	checktest.Equal(t, "Incomplete of a record of the largest size", record.Incomplete, "")
}

func TestNilTape(t *testing.T) {
	none := Starting(nil, nil)
	none.GiveUp("nothing")
	checktest.Equal(t, "Random()", none.Random(), crand.Reader)
	checktest.Equal(t, "Reseeded()", none.Reseeded(), true)
	checktest.Equal(t, "Durable, Silent, Omits and Lacks", []bool{none.Durable(), none.Silent(), none.Omits(nil), none.Lacks("a")}, make([]bool, 4))
	checktest.Equal(t, "Check()", none.Check(kind, func() error { return io.EOF }), io.EOF)
	values := map[string]string{"B": "2", "A": "1", "": "x", "a=b": "x", "NUL": "\x00", "BAD": "\xff"}
	checktest.Equal(t, "Environment()", none.Environment(values), []string{"A=1", "B=2"})
}

func TestStartOfAnInstance(t *testing.T) {
	scenario(t, "follows from its origin", func(t *testing.T) {
		origin := NewOrigin()
		one := &guest{Tape: Starting(nil, origin)}
		two := &guest{Tape: Starting(nil, origin)}
		time.Sleep(time.Minute)
		checktest.Equal(t, "the second instance's random bytes", two.draw(8), one.draw(8))
		checktest.Equal(t, "Now()", one.Now(), origin.Time)
		one.reads = manyReads - 1
		checktest.Equal(t, "Now() at the last reading of a standing clock", one.Now(), origin.Time)
		checktest.Equal(t, "Now() after too many readings", one.Now(), origin.Time+1e6)
		one.Setting(map[string]string{"a": "1"}, "a")
		one.Setting(nil, "b")
		one.Setting(nil, strings.Repeat("x", maxName+1))
		one.Environment(map[string]string{"A": "1"})
		image := one.Image()
		checktest.Equal(t, "Image()", image, Image{1e6 + 1, Settings{"a": new("1"), "b": nil, EnvironmentName: new("A=1\x00")}})

		g := newGuest()
		g.Tape = New(asRun{g}, &g.given, Options{Record: new(Record)})
		g.enter(&image, func(g *guest) { checktest.Equal(t, "Monotonic() of a run from the image", g.Monotonic(), image.Clock) })
	})
}

func TestWarmUp(t *testing.T) {
	answer := func(body string, at time.Duration) *capability.Answer {
		return &capability.Answer{Status: http.StatusOK, Body: []byte(body), At: int64(at)}
	}
	sample := &Record{Seed: []byte("seed"), Began: 1000, Deadline: int64(time.Hour), Calls: []capability.Call{
		{Name: "get", Target: "a", Answer: answer("A", 2*time.Second)},
		{Name: "get", Target: "b", Answer: answer("B", time.Second)},
		{Name: "get", Target: "never"},
		{Name: "sql", Target: "SELECT 1", Answer: answer("1", 0)},
	}}
	var asked []bool
	rehearse := func(script func(*guest)) *Rehearsal {
		r := &Rehearsal{Asked: func(_ *capability.Exchange, recorded bool) { asked = append(asked, recorded) }}
		g := newGuest()
		g.Tape = Rehearse(asRun{g}, sample, r)
		checktest.Equal(t, "the end of a warm-up", g.enter(nil, script).end.Outcome.Kind, abi.Success)
		return r
	}
	rehearse(func(g *guest) {
		b := g.start(get, "b", "")
		a := g.start(get, "another address", "")
		calls := []*Exchange{a, b, g.start(get, "never", "")}
		checktest.Equal(t, "Poll() without a wait", g.Poll(&Poll{Calls: calls}), true)
		checktest.Equal(t, "Now() after it", g.Now(), 1000+int64(minStep))
		checktest.Equal(t, "Poll() with a late timer", g.Poll(&Poll{Calls: calls, After: time.Second}), false)
		checktest.Equal(t, "which calls are done", []bool{a.Done, b.Done, calls[2].Done}, []bool{false, true, false})
		checktest.Equal(t, "Poll() with a call that is done", g.Poll(&Poll{Calls: calls}), false)
		checktest.Equal(t, "the answers", g.take(a)+g.take(b), "AB")
		checktest.Equal(t, "Now() after the answers", g.Now(), 1000+int64(minStep))
		g.call(query, "SELECT 2")
		checktest.Equal(t, "the answer to the recorded statement", g.call(query, "SELECT 1"), "1")
	})
	checktest.Equal(t, "which calls were recorded", asked, []bool{true, true, true, false, true})

	var id, seed string
	rehearse(func(g *guest) { id = g.draw(16) })
	r := rehearse(func(g *guest) {
		seed = g.draw(8)
		checktest.Equal(t, "16 random bytes after 8 others", g.draw(16), id)
		if next := g.draw(16); next == id {
			t.Errorf("the next 16 random bytes are %x again, want others", next)
		}
	})
	checktest.Equal(t, "Drawn", r.Drawn, 40)
	if bytes.HasPrefix([]byte(id), []byte(seed)) {
		t.Errorf("the streams for two sizes both begin with %x, want different ones", seed)
	}
}
