package engine_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/extismtest"
)

// If many messages need much memory, only a few run at a time. A message for which there was not enough is
// interrupted, which does not count as a failure.
func TestMemoryOfTheHost(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: the race detector takes memory of its own")
	}
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows how much memory a process uses")
	}
	// The host measures only from time to time, so a busy machine can go over the limit by a few runs. Without the limit,
	// it would be 24 runs.
	const each, crowd, slack = 16 << 20, 36, 10
	for _, guest := range []string{"crowd", "crowd_large"} {
		limit := ownMemory(t) + 12*each
		e := newEngine(t, engine.Options{Memory: limit})
		m := started(t, e, wat(t, guest), engine.Config{})
		for range 2 { // first all instances are new, then most of them are used again
			var wg sync.WaitGroup
			for range crowd {
				wg.Go(func() {
					for {
						r := run(m, "")
						if used := ownMemory(t); used > limit+slack*each {
							t.Errorf("%s: the process uses %d MiB, its limit is %d", guest, used>>20, limit>>20)
						}
						if r.End.Word() == "success" {
							return
						}
						if r.End.Cause != abi.Interrupted {
							t.Errorf("%s: Run() = %+v, want an interruption", guest, r.End)
							return
						}
					}
				})
			}
			wg.Wait()
		}
	}
}

// If the memory is enough for only one run, messages of all modules take turns.
func TestTurnsForMemory(t *testing.T) {
	e := newEngine(t, engine.Options{Memory: 1})
	busy, other := started(t, e, wat(t, "crowd"), engine.Config{}), started(t, e, wat(t, "echo"), engine.Config{})
	ended := make(chan engine.Result, 1)
	for n := range 10 {
		if n == 1 {
			go func() { ended <- run(other, "x") }()
		}
		if r := run(busy, ""); r.End.Word() != "success" {
			t.Fatalf("Run() = %+v, want success", r.End)
		}
	}
	select {
	case r := <-ended:
		if string(r.Output) != "x" {
			t.Errorf("Run() = %+v, want the output x", r)
		}
	default:
		t.Error("9 messages of one module ran while one of another waited")
		<-ended
	}
}

// A run that got no memory and was then stopped ends with the reason of the stop.
func TestStopAfterMemoryRanOut(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows how much memory a process uses")
	}
	e := newEngine(t, engine.Options{Memory: ownMemory(t) + 256<<20})
	m := started(t, e, wat(t, "hazard"), engine.Config{Memory: 1 << 30})
	var holder sync.WaitGroup
	hold := engine.Call{Input: engine.Input{Payload: []byte("s")}}
	holder.Go(func() { m.Run(&hold) })
	for engine.Running(m) == 0 {
		runtime.Gosched()
	}
	for _, cause := range []abi.Cause{abi.LeaseLost, abi.Cancelled} {
		c := engine.Call{Input: engine.Input{Payload: []byte("L")}}
		time.AfterFunc(100*time.Millisecond, func() { c.Stop(cause) })
		if r := m.Run(&c); r.End.Cause != cause {
			t.Errorf("%+v, want %s", r.End, cause)
		}
	}
	hold.Stop(abi.Interrupted)
	holder.Wait()
}

// If a fault of the host ends a run before it has an instance, the memory for that is free again.
func TestMemoryAfterPanic(t *testing.T) {
	e := newEngine(t, engine.Options{Logger: slog.New(slog.DiscardHandler)})
	m := load(t, e, wat(t, "echo"), engine.Config{})
	reserved := engine.WithoutCode(e, m, func() {
		if r := run(m, ""); !strings.Contains(r.End.Text, "host error") {
			t.Errorf("Run() = %+v, want a host error", r.End)
		}
	})
	if reserved != 0 {
		t.Errorf("%d bytes stay reserved", reserved)
	}
}

// After small messages, many large ones write to memory that they need not ask for.
func TestSuddenWritesToTheImage(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has images")
	}
	e := newEngine(t, engine.Options{Memory: engine.Used() + 128<<20})
	m := started(t, e, wat(t, "crowd_sudden"), engine.Config{Timeout: 30 * time.Second})
	for range 100 {
		run(m, "")
	}
	if plain { // without an image, each instance reserves all of its memory
		if need := engine.Need(m); need < 16<<20 {
			t.Errorf("a run reserves %d bytes, want its whole memory", need)
		}
		return
	}
	calls := make([]engine.Call, 48)
	ended := make(chan engine.Result, len(calls))
	var wg sync.WaitGroup
	for i := range calls {
		calls[i].Payload = []byte("x")
		wg.Go(func() { ended <- m.Run(&calls[i]) })
	}
	if r := <-ended; !r.Starved {
		t.Errorf("%+v, want an interruption for lack of memory", r.End)
	}
	for i := range calls {
		calls[i].Stop(abi.Cancelled)
	}
	wg.Wait()
}

// The next run reserves what the last one took, whichever way it took it and however it ended.
func TestMemoryIsLearned(t *testing.T) {
	e := newEngine(t, engine.Options{})
	blocks := string(extismtest.Script{}.Set(1, 16<<20).Op('a', 0, 1))
	for payload, wasm := range map[string][]byte{"xx": wat(t, "crowd_sudden"), blocks: extismtest.Interpreter} {
		m := started(t, e, wasm, engine.Config{})
		for range 100 {
			run(m, "")
		}
		if r := run(m, payload); engine.Need(m) < 16<<20 {
			t.Errorf("after %+v, a run reserves %d bytes", r.End, engine.Need(m))
		}
	}
}

// A response for which the host has no memory interrupts the run. The next run waits before it makes the request
// again, until the host stops.
func TestResponseNeedsMemory(t *testing.T) {
	const huge = 1 << 30
	var requests atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/huge" {
			requests.Add(1)
			w.Header().Set("Content-Length", strconv.Itoa(huge))
		}
		fmt.Fprint(w, strings.Repeat("x", 1<<20))
	}))
	defer s.Close()
	client := egress.New(egress.Options{Allow: allow(t, s.URL), MaxResponse: huge,
		Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	defer client.Close()
	e := newEngine(t, engine.Options{Memory: engine.Used() + huge/2})
	m := started(t, e, wat(t, "download"), engine.Config{HTTP: client})
	engine.Occupy(e, 1)
	if r := run(m, "GET "+s.URL); r.End.Word() != "success" || engine.Need(m) > 4<<20 {
		t.Errorf("one response after the other: %+v, %d bytes", r.End, engine.Need(m))
	}
	in := engine.Input{Payload: []byte("GET " + s.URL + "/huge")}
	if r := m.Run(&engine.Call{Input: in}); !r.Starved {
		t.Fatalf("Run() = %+v, want a starved run", r.End)
	}
	next := engine.Call{Input: in}
	ended := make(chan engine.Result, 1)
	go func() { ended <- m.Run(&next) }()
	for engine.Waiting(e) == 0 && len(ended) == 0 {
		runtime.Gosched()
	}
	next.SetDrainEnd(time.Now().Add(time.Hour))
	if r := <-ended; r.End.Text != "interrupted: the host is stopping" || requests.Load() != 1 {
		t.Errorf("%+v after %d requests", r.End, requests.Load())
	}
}

// One message asked for more than there is. The small ones after it run all the same.
func TestAfterShortageOfMemory(t *testing.T) {
	const limit = 1 << 40
	e := newEngine(t, engine.Options{Memory: limit})
	m := started(t, e, wat(t, "echo"), engine.Config{})
	engine.Occupy(e, 1)
	engine.Learn(m, limit)
	var wg sync.WaitGroup
	for range 32 {
		wg.Go(func() {
			for range 200 {
				var c engine.Call
				giveUp := time.AfterFunc(30*time.Second, func() { c.Stop(abi.Cancelled) })
				r := m.Run(&c)
				giveUp.Stop()
				if r.End.Word() != "success" {
					t.Errorf("Run() = %+v, want success", r.End)
					return
				}
			}
		})
	}
	wg.Wait()
}

// Even the only run cannot take more than the machine has.
func TestMemoryOfTheMachine(t *testing.T) {
	e := newEngine(t, engine.Options{})
	engine.SetFree(e, 8<<20)
	r := run(started(t, e, wat(t, "crowd"), engine.Config{}), "")
	if r.End.Cause != abi.Memory || !strings.Contains(r.End.Text, "8 MiB") {
		t.Errorf("Run() = %+v, want the memory limit of 8 MiB", r.End)
	}
}

// ownMemory returns the memory of this process in bytes, without what it shares with files and images.
func ownMemory(t *testing.T) uint64 {
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Error(err)
	}
	var size, resident, shared uint64
	if _, err := fmt.Sscan(string(b), &size, &resident, &shared); err != nil {
		t.Error(err)
	}
	return (resident - shared) * uint64(os.Getpagesize())
}
