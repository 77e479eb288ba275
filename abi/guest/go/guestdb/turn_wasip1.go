//go:build wasip1

package guestdb

import (
	"runtime"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

const (
	// headSize is how many bytes the host looks at.
	headSize = 256
	// If no connection has sent for that long, the open transaction probably waits for the one that waits for it.
	patience = 5 * time.Second
	// quietYields in a row show that no other connection has anything to send.
	quietYields = 8
	maxYields   = 1000
)

// sends is closed and replaced when a connection is about to send. A module has one thread, and the sender keeps that until the
// host has answered.
var sends = make(chan struct{})

// awaitTurn precedes a send. With transaction = true, all connections of a run share one of the server. So one waits here while
// another has an open transaction. If it sends anyway, the host decides whether that is safe.
func awaitTurn(target string, b []byte) {
	if connections.Load() == 1 {
		return
	}
	for yields, again := 0, true; again; {
		// An older host lacks the call. The send reports every other error.
		answer, _ := guesthand.Call("sql_turn", target, b[:min(len(b), headSize)], 0)
		switch string(answer) {
		case "wait":
			again = awaitSend()
		case "yield":
			yields++
			again = yields <= maxYields && yield()
		default:
			again = false
		}
	}
	wakeOthers()
}

func wakeOthers() {
	close(sends)
	sends = make(chan struct{})
}

// awaitSend and yield report whether another connection has sent meanwhile.
func awaitSend() bool {
	before, timer := sends, time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-before:
	case <-timer.C:
	}
	return sends != before
}

func yield() bool {
	before := sends
	for range quietYields {
		runtime.Gosched()
	}
	return sends != before
}
