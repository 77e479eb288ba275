//go:build wasip1

package guesthand

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

// With instances = "worker", goroutines and timers outlast a message. ABI.md describes the phases.

var _, isWorker = Attribute("worker")

// bell is the descriptor that becomes readable when the host wants the instance back.
const bell = 3

var bellWaiter *waiter

//go:wasmexport guesthand_background
func background() {
	switch text("worker") {
	case "idle":
		if bellWaiter == nil {
			bellWaiter = newWaiter(bell, "bell")
		}
		current.release()
		if err := bellWaiter.wait(); err != nil {
			panic("wait for the next message: " + err.Error())
		}
		runOthers() // their answers may have come at the same moment
	case "stop":
		if len(onStop) > 0 {
			runHooks()
		}
	}
}

// runHooks calls the functions of OnStop, and waits for the handler's goroutines that they have started or woken. The host
// ends a wait that takes too long, with a warning.
func runHooks() {
	before := map[int]goroutine{}
	for _, g := range goroutines() {
		before[g.id] = g
	}
	for _, f := range slices.Backward(onStop) {
		f()
	}
	worksForHooks := func(g goroutine) bool {
		_, own := g.called()
		if earlier, existed := before[g.id]; existed {
			return own && earlier.awaitsOthers() && !g.awaitsOthers()
		}
		_, ofBackground := before[g.parent]
		return own && !ofBackground
	}
	for runOthers(); slices.ContainsFunc(goroutines(), worksForHooks); {
		time.Sleep(20 * time.Millisecond)
	}
}

// current is what the latest message shares with background work.
var current messageState

type messageState struct {
	over     chan struct{} // nil until the message has used its transaction
	holdEnds time.Time     // zero until background work has waited for it
	aside    bool          // a statement has run outside it
}

func (s *messageState) release() {
	if s.over != nil {
		close(s.over)
	}
	*s = messageState{}
}

// serve is call for a worker. A panic fails only the message, because the instance may hold the buffers of others.
func serve(handle func(*Message) error) (err error) {
	m := &Message{}
	beginMessage()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
			Logf(LevelError, "%v\n%s", err, debug.Stack())
		}
		runOthers()
		for _, f := range onReturn {
			if failed := f(); err == nil {
				err = failed
			}
		}
		if current.aside && side() != messageSide {
			err = Permanent(errors.New("the handler has set profiler labels, so its statements have run outside its transaction; " +
				"do not call pprof.Do in a worker instance"))
		}
		m.over = true
		endMessage()
	}()
	return handle(m)
}

// tellSide tells the host whether the next call belongs to the message or to background work.
func tellSide() {
	if isWorker {
		callStart("run_side", side(), nil, 0, 0)
	}
}

// maxHold is how long background statements wait for the end of one message's transaction.
const maxHold = time.Second

// holdBack precedes a call. The whole instance stands still during a statement, so one of background work must not meet a
// lock of the message. It waits for the message's end, unless the message may be waiting for it.
func holdBack(name string) {
	if !inTransaction || !strings.HasPrefix(name, "sql_") {
		return
	}
	if side() != backgroundSide {
		if current.over == nil {
			current.over = make(chan struct{})
		}
		return
	}
	current.aside = true
	if current.over == nil {
		return
	}
	if current.holdEnds.IsZero() {
		current.holdEnds = time.Now().Add(maxHold)
	}
	for pause := 2 * time.Millisecond; time.Now().Before(current.holdEnds); pause *= 2 {
		select {
		case <-current.over:
			return
		case <-time.After(pause):
		}
		if slices.ContainsFunc(goroutines(), handlerAwaitsOthers) {
			return
		}
	}
}

// handlerAwaitsOthers reports whether a goroutine is the handler's, and waits for neither a server nor the clock.
func handlerAwaitsOthers(g goroutine) bool {
	handles := slices.ContainsFunc(g.frames, func(f frame) bool { return f.function == sdkPath+".serve" })
	return handles && g.awaitsOthers()
}

// awaitsOthers reports whether a goroutine waits for neither a server nor the end of a sleep.
func (g goroutine) awaitsOthers() bool {
	onNetwork := slices.ContainsFunc(g.frames, func(f frame) bool { return f.in("net") })
	return !onNetwork && !slices.Contains([]string{"sleep", "IO wait", "runnable"}, g.state)
}
