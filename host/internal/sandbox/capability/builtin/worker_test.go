package builtin_test

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// A worker instance can use each capability while it starts, in its messages and while it stops, and only with the grant.
// The limits of a run begin again each time.
func TestConformanceOfWorkers(t *testing.T) {
	e, err := engine.New(engine.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close(t.Context())
	for _, k := range builtin.All {
		if k.Ops[0].Effect == capability.Waits { // it needs a durable run
			continue
		}
		x := exampleOf(k)
		wasm := guest.JavaScript("handler.js", []byte(`const s = guesthand.secret("S"), m = {};
			let uses = 0;
			const use = async () => { `+strings.ReplaceAll(x.use, `+ "/1"`, `+ "/" + uses`)+`; return ++uses; };
			await use();
			setInterval(use, 1800e3);
			export default use;`))
		for _, granted := range []bool{true, false} {
			t.Run(k.Name+"/"+strconv.FormatBool(granted), func(t *testing.T) {
				s := start(t, e, x, granted, time.Minute)
				var sent atomic.Int64
				left := make(chan struct{})
				cfg := s.m.Config()
				cfg.Instances, cfg.Origin, cfg.HTTPCalls, cfg.Sends = engine.Worker, nil, 1, 1
				cfg.Home = s.home(&sent, left)
				if s.m, err = e.Load(t.Context(), wasm, cfg); err != nil {
					t.Fatal(err)
				}
				if err := s.m.Start(t.Context()); (err == nil) != granted {
					t.Fatalf("Start() = %v", err)
				}
				uses := int64(0)
				if granted {
					uses = 4
					for _, want := range []string{"2", "3"} {
						r := s.succeed(engine.Input{})
						if sent.Add(int64(len(r.Sends))); string(r.Output) != want {
							t.Errorf("the instance has had %s uses, want %s", r.Output, want)
						}
					}
				}
				s.m.Close()
				<-left
				if got, want := s.made.Load()+sent.Load(), uses*int64(1+x.more); got != want {
					t.Errorf("%d calls were made, want %d", got, want)
				}
			})
		}
	}
}

func (s subject) home(sent *atomic.Int64, left chan struct{}) engine.Home {
	home := engine.Home{Observer: s.outside, Left: func() { close(left) }}
	home.Send = func(context.Context, engine.Send) error {
		sent.Add(1)
		return nil
	}
	if s.bucket {
		home.Bucket = s.outside
	}
	if s.resource != nil {
		home.Seat = func() engine.Seat {
			return s.resource.WorkerSeat(capability.Visit{Grant: s.database, Timeout: time.Minute})
		}
	}
	return home
}
