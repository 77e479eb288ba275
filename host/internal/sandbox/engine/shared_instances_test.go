package engine

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// sumServer adds up the bodies of requests.
type sumServer struct{ sum atomic.Int64 }

func (s *sumServer) Do(_ context.Context, r egress.Request) (*egress.Response, error) {
	n, err := strconv.Atoi(string(r.Body))
	if r.Copied != nil {
		r.Copied()
	}
	s.sum.Add(int64(n))
	return &egress.Response{Status: 200}, err
}

type brokenSeat struct{ Seat }

func (brokenSeat) Leave() { panic("a bug") }

func TestSharedInstances(t *testing.T) {
	e, err := New(Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close(t.Context())
	start := func(t *testing.T, cfg Config, script string) *Module {
		cfg.StartTimeout = time.Minute
		m, err := e.Load(t.Context(), guest.JavaScript("handler.js", []byte(script)), cfg)
		if err == nil {
			err = m.Start(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		return m
	}

	t.Run("reuse begins with the image, and counts what it writes over it", func(t *testing.T) {
		m := start(t, Config{Instances: Reuse, Recycle: 3}, `const table = new Uint8Array(8 << 20);
			export default () => table.fill(table[0] + 1)[0];`)
		got := ""
		for range 5 {
			got += string(m.Run(&Call{}).Output)
		}
		if inst := m.pool.idle[0]; got != "12312" || inst.snapshot == nil || inst.memory.reserved < 8<<20 {
			t.Errorf("runs count %s, want 12312; from the image: %t; %d bytes reserved, want 8 MiB",
				got, inst.snapshot != nil, inst.memory.reserved)
		}
	})

	t.Run("a bug in a worker's end frees it all the same", func(t *testing.T) {
		before := e.budget.Reserved()
		m := start(t, Config{Instances: Worker, Home: Home{Seat: func() Seat { return brokenSeat{} }}}, `export default () => {};`)
		m.Close()
		<-m.pool.released
		if left := e.budget.Reserved() - before; left != 0 {
			t.Errorf("%d bytes stay reserved", left)
		}
	})

	t.Run("workers lose nothing while they are replaced", func(t *testing.T) {
		const slots, each = 3, 40
		before, server := e.budget.Reserved(), new(sumServer)
		m := start(t, Config{Instances: Worker, Recycle: 25, HTTP: server}, `let n = 0;
			const post = (n) => void fetch("https://sum.example", { method: "POST", body: String(n) });
			setInterval(() => { if (n) post(n); n = 0; }, 1);
			export default () => { n++; post(1); };`)
		var running sync.WaitGroup
		for range slots {
			running.Go(func() {
				for range each {
					if r := m.Run(&Call{}); r.End.Outcome.Kind != abi.Success {
						t.Errorf("a run ended with %+v", r.End)
					}
				}
			})
		}
		running.Wait()
		m.Close()
		<-m.pool.released
		if got, left := server.sum.Load(), e.budget.Reserved()-before; got != 2*slots*each || left != 0 {
			t.Errorf("the server has got %d, want %d; %d bytes stay reserved", got, 2*slots*each, left)
		}
	})
}

// forgetful keeps no pointer to its stack while it runs, like a function of wazero's compiler.
type forgetful struct{ api.Function }

func (forgetful) CallWithStack(_ context.Context, stack []uint64) error {
	result := weak.Make(&stack[0])
	runtime.GC()
	if result.Value() == nil {
		return errors.New("the place of the result was freed during the call")
	}
	return nil
}

func TestBackgroundResultOutlivesItsCall(t *testing.T) {
	w := &worker{entry: forgetful{}}
	if err := w.callGuest(); err != nil {
		t.Error(err)
	}
}
