//go:build wasip1

package guestdb

import (
	"math"
	"net"
	"reflect"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

var _, isWorker = guesthand.Attribute("worker")

// answersOf returns the channel on which the other end of an in-memory connection waits for bytes. The goroutine that waits
// there is the author of the statement. The result is the zero Value if this is not a worker, or if package net has changed.
func answersOf(accepted *net.TCPConn) reflect.Value {
	if !isWorker {
		return reflect.Value{}
	}
	// A writer that had to wait for room would not be waiting for the answer.
	accepted.SetReadBuffer(math.MaxInt32) // it fails only if the connection is closed
	v := reflect.ValueOf(accepted)
	for _, field := range []string{"fd", "peer", "queue", "ready"} {
		if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		v = v.FieldByName(field)
	}
	return v
}
