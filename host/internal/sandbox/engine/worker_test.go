package engine_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// lines is a log that keeps the message of each record, followed by its reason if it has one.
type lines struct {
	mu  sync.Mutex
	all []string
}

func (l *lines) Enabled(context.Context, slog.Level) bool { return true }
func (l *lines) WithAttrs([]slog.Attr) slog.Handler       { return l }
func (l *lines) WithGroup(string) slog.Handler            { return l }

func (l *lines) Handle(_ context.Context, r slog.Record) error {
	line := r.Message
	for a := range r.Attrs {
		if a.Key == "reason" {
			line += ": " + a.Value.String()
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.Level >= slog.LevelInfo {
		l.all = append(l.all, line)
	}
	return nil
}

// take returns the lines since the last call.
func (l *lines) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.all
	l.all = nil
	return all
}

// site is a module in an engine of its own, inside a synctest bubble.
type site struct {
	*engine.Module
	t   *testing.T
	e   *engine.Engine
	log *lines
}

// inBubble loads a guest from testdata, and runs test with a fake clock.
func inBubble(t *testing.T, guest string, cfg engine.Config, test func(t *testing.T, s *site)) {
	t.Helper()
	if plain {
		t.Skip("needs metered code")
	}
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, log: new(lines)}
		s.e = newEngine(t, engine.Options{Logger: slog.New(s.log)})
		s.Module = load(t, s.e, wat(t, guest), cfg)
		test(t, s)
		s.stop()
		if got := engine.Reserved(s.e); got != 0 {
			t.Errorf("%d bytes stay reserved after Close, want 0", got)
		}
	})
}

// withWorker is inBubble for testdata/worker.wat. The module has started, and its log is empty.
func withWorker(t *testing.T, cfg engine.Config, test func(t *testing.T, s *site)) {
	t.Helper()
	cfg.Instances = engine.Worker
	inBubble(t, "worker", cfg, func(t *testing.T, s *site) {
		if err := s.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.wantLog("start 0", "idle 0")
		test(t, s)
	})
}

// stop closes the module, and returns how long its instances took to stop.
func (s *site) stop() time.Duration {
	began := time.Now()
	s.Close()
	engine.AwaitRelease(s.Module)
	return time.Since(began)
}

// wantLog waits until nothing more happens, and compares the new lines of the log.
func (s *site) wantLog(want ...string) {
	s.t.Helper()
	synctest.Wait()
	if got := s.log.take(); !slices.Equal(got, want) {
		s.t.Errorf("the log has %q, want %q", got, want)
	}
}

// wantOutput runs a message that must succeed, and lets the background work after it begin.
func (s *site) wantOutput(payload, want string) {
	s.t.Helper()
	if r := run(s.Module, payload); r.End.Word() != "success" || string(r.Output) != want {
		s.t.Errorf("Run(%q) = %s %q with the output %q, want success with %q", payload, r.End.Word(), r.End.Text, r.Output, want)
	}
	synctest.Wait()
}

// lateServer answers after that long.
type lateServer time.Duration

func (d lateServer) Do(ctx context.Context, r egress.Request) (*egress.Response, error) {
	r.Copied()
	select {
	case <-time.After(time.Duration(d)):
		return &egress.Response{Status: 200}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

const lost = "a worker instance was lost, and with it what it had buffered: "

// stopRounds is the log of an orderly stop.
var stopRounds = []string{"idle 0", "idle 3600000", "idle 3610000", "stop 3610000", "idle 3610000"}

func TestWorkerStop(t *testing.T) {
	const dropped = "unfinished work was dropped: a worker instance has stopped before a server had answered"
	const cutOff = "HTTP request failed"
	for _, tc := range []struct {
		name, payload string
		answerAfter   time.Duration
		took          time.Duration
		log           []string
	}{
		{name: "a quiet guest stops at once", log: stopRounds},
		{"it waits for a write", "p", 3 * time.Second, 3 * time.Second, stopRounds},
		{"it gives a write up after 4 s in each round", "p", time.Hour, 16 * time.Second, append(stopRounds[:5:5], dropped, cutOff)},
		{"it waits for a read", "g", time.Second, time.Second, stopRounds},
		{"it gives a read up after 2 s in each round", "g", time.Hour, 8 * time.Second, append(stopRounds[:5:5], cutOff)},
		{"a heartbeat without calls holds each round for 250 ms", "h", 0, time.Second, stopRounds},
		{"a stop hook that hangs", "x", 0, 20 * time.Second, append(stopRounds[:4:4], lost+"it takes longer than 20s to stop")},
		{"background work that never pauses", "d", 0, 20 * time.Second, []string{lost + "its background work has not paused for 20s"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withWorker(t, engine.Config{HTTP: lateServer(tc.answerAfter)}, func(t *testing.T, s *site) {
				s.wantOutput(tc.payload, "1message")
				s.wantLog("idle 0")
				const slack = 50 * time.Millisecond // each of the four rounds looks every 10 ms whether it is over
				if took := s.stop(); took < tc.took || took > tc.took+slack {
					t.Errorf("the stop took %s, want %s", took, tc.took)
				}
				s.wantLog(tc.log...)
			})
		})
	}
}

// countedSeat counts how often it is left.
type countedSeat struct {
	engine.Seat
	left *atomic.Int32
}

func (s countedSeat) Leave() { s.left.Add(1) }

func TestWorkerLeavesItsHome(t *testing.T) {
	var seatLeft, homeLeft atomic.Int32
	home := engine.Home{Commits: true, Seat: func() engine.Seat { return countedSeat{left: &seatLeft} }, Left: func() { homeLeft.Add(1) }}
	withWorker(t, engine.Config{Home: home}, func(t *testing.T, s *site) {
		s.wantOutput("", "1transaction")
		if info := s.Info(); info.Image != nil || info.Start.Memory != 64<<10 || info.Instances != engine.Worker {
			t.Errorf("Info() = %+v, want a worker without an image that starts with 64 KiB", info)
		}
		s.stop()
		if seatLeft.Load() != 1 || homeLeft.Load() != 1 {
			t.Errorf("Seat.Leave was called %d times and Home.Left %d times, want each once", seatLeft.Load(), homeLeft.Load())
		}
	})
}

func TestWorkerIsReplaced(t *testing.T) {
	restart := []string{"start 0", "idle 0"}
	for _, tc := range []struct {
		name, payload, end string
		log                []string // up to the end of the next message
	}{
		{"after a trap", " t", "retry", []string{lost + "trap: unreachable in handle"}},
		{"after a timeout", " l", "retry", []string{lost + "deadline of 5s exceeded"}},
		{"after a trap in the background", "t", "success", []string{"idle 0", lost + "in the background: trap: unreachable in guesthand_background"}},
		{"if it does not return for a message", "d", "success", []string{"idle 0", lost + "its background work has not paused for 5s"}},
		{"near its memory limit", " g", "success",
			append([]string{"an instance is replaced, see docs/handlers/instances.md: its memory has grown to 1 MiB of 1 MiB (memory)"}, stopRounds...)},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withWorker(t, engine.Config{Timeout: 5 * time.Second, Memory: 1 << 20}, func(t *testing.T, s *site) {
				if r := run(s.Module, tc.payload); r.End.Word() != tc.end || r.Starved {
					t.Errorf("Run(%q) = %s, starved %t; want %s, not starved", tc.payload, r.End.Word(), r.Starved, tc.end)
				}
				synctest.Wait()
				s.wantOutput("", "1message")
				s.wantLog(append(tc.log, restart...)...)
			})
		})
	}
}

func TestIdleWorkerIsKept(t *testing.T) {
	withWorker(t, engine.Config{}, func(t *testing.T, s *site) {
		s.wantOutput("h", "1message")
		time.Sleep(2 * time.Minute)
		s.wantOutput("", "2message")
		s.wantLog("idle 0", "idle 0")
	})
}

// A message that is stopped ends at once, both while the guest serves it and while it waits for the guest to return.
func TestWorkerMessageIsStopped(t *testing.T) {
	for before, payload := range map[string]string{"": " l", "d": ""} {
		withWorker(t, engine.Config{}, func(t *testing.T, s *site) {
			s.wantOutput(before, "1message")
			c := engine.Call{Input: engine.Input{Payload: []byte(payload)}}
			time.AfterFunc(time.Second, func() { c.Stop(abi.Interrupted) })
			r := s.Run(&c)
			if r.End.Text != "interrupted: the host is stopping" || r.Starved || r.Duration != time.Second {
				t.Errorf("after %q, Run() = %q after %s, starved %t; want an interruption after 1s, not starved",
					before, r.End.Text, r.Duration, r.Starved)
			}
		})
	}
}

func TestWorkerRefusals(t *testing.T) {
	const refused = "background work was refused"
	withWorker(t, engine.Config{}, func(t *testing.T, s *site) {
		if r := run(s.Module, " f"); r.End.Outcome.Kind != abi.Permanent {
			t.Errorf("after a fatal refusal, Run() = %s, want permanent", r.End.Word())
		}
		s.wantLog("idle 0")
		s.wantOutput(" b", "2message")
		s.wantLog(refused+": fatal", "idle 0")
		s.wantOutput("r", "3message")
		s.wantLog("idle 0", refused+": fatal") // once for two refusals
		s.wantOutput("", "4message")
		if all := s.Troubles(); len(all) != 1 || all[0].What != refused || all[0].Count != 3 {
			t.Errorf("Troubles() = %+v, want 3 refusals of background work", all)
		}
	})
}

func TestWorkerProgress(t *testing.T) {
	withWorker(t, engine.Config{}, func(t *testing.T, s *site) {
		for payload, want := range map[string]bool{" p": true, " q": false} {
			c := engine.Call{Input: engine.Input{Payload: []byte(payload)}}
			s.Run(&c)
			if got := c.Progress(); (got != nil) != want {
				t.Errorf("after Run(%q), Progress() = %v, want a report: %t", payload, got, want)
			}
		}
	})
}

func TestWorkerSendsInTheBackground(t *testing.T) {
	sent := make(chan engine.Send, 10)
	home := engine.Home{SendTotal: 2, Send: func(_ context.Context, s engine.Send) error {
		sent <- s
		return nil
	}}
	withWorker(t, engine.Config{Send: []string{"q"}, Home: home, Timeout: 7 * time.Second}, func(t *testing.T, s *site) {
		s.wantOutput("m", "1message")
		if len(sent) != 1 {
			t.Fatalf("background work has sent %d messages, want 1", len(sent))
		}
		body := (<-sent).Message.Payload
		remaining := binary.LittleEndian.Uint64(body)
		size := int32(binary.LittleEndian.Uint32(body[8:]))
		if remaining != 7000 || size != abi.ErrNotGranted {
			t.Errorf("without a message, remaining() = %d and payload_size() = %d; want 7000 and %d", remaining, size, abi.ErrNotGranted)
		}
		last := drivers.Header{}
		last.Set(abi.HeaderFollowUps, "0")
		for range 3 { // these messages add nothing to the budget
			s.Run(&engine.Call{Input: engine.Input{Payload: []byte("s"), Headers: last}})
			synctest.Wait()
		}
		if len(sent) != 1 {
			t.Errorf("background work has sent %d more messages, want the 1 that send_total leaves", len(sent))
		}
		s.wantOutput("s", "5message")
		if len(sent) != 2 {
			t.Errorf("after a message with a whole allowance, %d more messages were sent, want 2", len(sent))
		}
	})
}

func TestWorkerCannotStart(t *testing.T) {
	const rebuild = `an instance cannot start: instances = "worker" needs a module in Go`
	for _, tc := range []struct {
		guest string
		cfg   engine.Config
		want  string
	}{
		{"worker", engine.Config{Values: map[string]string{"start": "t"}}, "an instance cannot start: trap: unreachable"},
		{"worker", engine.Config{Origin: engine.NewOrigin()}, `runs cannot be repeated with instances = "worker"`},
		{"noop", engine.Config{}, rebuild},
		{"command", engine.Config{}, rebuild},
	} {
		tc.cfg.Instances = engine.Worker
		inBubble(t, tc.guest, tc.cfg, func(t *testing.T, s *site) {
			err := s.Start(t.Context())
			if err == nil {
				t.Fatalf("%s: Start() = %v, want %q", tc.guest, err, tc.want)
			}
			if r := run(s.Module, ""); r.End.Cause != abi.Load || r.Starved || r.End.Text != err.Error() {
				t.Errorf("%s: Run() = %s %q, starved %t; want the error of Start", tc.guest, r.End.Word(), r.End.Text, r.Starved)
			}
			if !strings.HasPrefix(err.Error(), tc.want) || engine.CauseOf(err) != startfail.Other {
				t.Errorf("%s: Start() = %q with cause %d, want %q", tc.guest, err, engine.CauseOf(err), tc.want)
			}
		})
	}
}

// If a module has started before, a failed start costs the message no attempt, up to 20 times.
func TestWorkerStartFailsLater(t *testing.T) {
	values := map[string]string{}
	withWorker(t, engine.Config{Values: values}, func(t *testing.T, s *site) {
		run(s.Module, " t")
		values["start"] = "t"
		for interruptions, want := range map[int]abi.Cause{19: abi.Interrupted, 20: abi.Load} {
			r := s.Run(&engine.Call{Input: engine.Input{Tally: drivers.Tally{Interruptions: interruptions}}})
			if r.End.Cause != want || r.Starved != (want == abi.Interrupted) || !strings.Contains(r.Log, "start 0") {
				t.Errorf("after %d interruptions, Run() = %s, starved %t, with the log %q; want %s and the start's log",
					interruptions, r.End.Cause, r.Starved, r.Log, want)
			}
		}
	})
}

// A guest without the export for background work gets those calls at its entry, which counts them here.
func TestWorkerWithoutBackgroundExport(t *testing.T) {
	if plain {
		t.Skip("needs metered code")
	}
	wasm := bytes.Replace(wat(t, "worker"), []byte("guesthand_background"), []byte("another_name_as_long"), 1)
	m := started(t, newEngine(t, engine.Options{}), wasm, engine.Config{Instances: engine.Worker})
	if got := string(run(m, "").Output); got != "3message" {
		t.Errorf("after the start phase and an idle phase, the output is %q, want %q", got, "3message")
	}
}

// A command that runs as a worker instance finds each payload from its first byte.
func TestWorkerCommandReadsEachPayload(t *testing.T) {
	inBubble(t, "worker_command", engine.Config{Instances: engine.Worker}, func(t *testing.T, s *site) {
		s.wantOutput("first", "first")
		s.wantOutput("the second", "the second")
	})
}

// Messages that block get an instance each. The instances that are not needed stop in order, down to one.
func TestWorkersGrowAndShrink(t *testing.T) {
	withWorker(t, engine.Config{}, func(t *testing.T, s *site) {
		var runs sync.WaitGroup
		for range 3 {
			runs.Go(func() { run(s.Module, " w") })
		}
		runs.Wait()
		synctest.Wait()
		s.log.take()
		if got := engine.Idle(s.Module); got != 3 {
			t.Fatalf("after 3 runs at once, %d instances are idle, want 3", got)
		}
		time.Sleep(2 * time.Minute)
		stops := slices.DeleteFunc(s.log.take(), func(line string) bool { return !strings.HasPrefix(line, "stop") })
		if got := engine.Idle(s.Module); got != 1 || len(stops) != 2 {
			t.Errorf("later, %d instances are idle and %d have run their hooks; want 1 and 2", got, len(stops))
		}
	})
}

// A run that waits in the line when the module is closed still gets the busy instance.
func TestWorkerServesItsLineAfterClose(t *testing.T) {
	withWorker(t, engine.Config{}, func(t *testing.T, s *site) {
		go run(s.Module, " v")
		synctest.Wait()
		time.AfterFunc(time.Microsecond, s.Close)
		s.wantOutput("", "2message")
	})
}
