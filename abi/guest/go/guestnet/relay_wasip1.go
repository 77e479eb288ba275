//go:build wasip1

package guestnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// linger is how long the bytes that a handler has written may take to go out after it has failed. A success waits
// for them until its deadline.
const linger = 2 * time.Second

var _, isWorker = guesthand.Attribute("worker")

// relays are those of the current message.
var relays relayGroup

type relayGroup struct {
	busy atomic.Int64 // relays that do not wait for their library
	done sync.WaitGroup

	mu      sync.Mutex
	cancels []context.CancelFunc
	lost    error // why a relay has lost bytes unnoticed
}

func (g *relayGroup) start(run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	g.mu.Lock()
	defer g.mu.Unlock()
	if !isWorker {
		g.cancels = append(g.cancels, cancel)
	}
	g.busy.Add(1)
	g.done.Add(1)
	go func() {
		defer g.done.Done()
		defer cancel()
		defer g.busy.Add(-1)
		if err := run(ctx); err != nil {
			g.lose(err)
		}
	}()
}

func (g *relayGroup) lose(why error) {
	if isWorker {
		guesthand.Logf(guesthand.LevelWarn, "work in the background failed: %v", why)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lost = why
}

func notSent(address string, cause error) error {
	return fmt.Errorf("the bytes for %s were not sent: %w", address, cause)
}

// takeTurns lets the other goroutines run until they wait. There is one thread.
func takeTurns() {
	for range 4 {
		runtime.Gosched()
	}
}

// idle reports whether the relays have passed on everything.
func (g *relayGroup) idle() bool {
	takeTurns()
	return g.busy.Load() == 0
}

// end follows the handler. A library's Write has returned before its relay has seen the bytes.
func (g *relayGroup) end() (lost error) {
	for waited := time.Duration(0); !g.idle(); waited += time.Millisecond {
		if waited == linger {
			guesthand.Logf(guesthand.LevelWarn, "a server has not taken the handler's last bytes within %s", linger)
			break
		}
		time.Sleep(time.Millisecond)
	}
	g.mu.Lock()
	for _, cancel := range g.cancels {
		cancel()
	}
	g.cancels = nil
	g.mu.Unlock()
	g.done.Wait()
	lost, g.lost = g.lost, nil
	return lost
}

// reset is the only error that Go's in-memory network can carry. The host adds the cause to the run's error.
func reset(library *net.TCPConn) {
	library.SetLinger(0) // both fail only if it is closed already
	library.Close()
}

// relay passes bytes both ways until the library closes its connection or ctx ends. In the second case it leaves the
// connection open, so that the host does not reuse an instance whose library still counts on it.
//
// first was read from the library already. The error says why it was not sent.
func relay(ctx context.Context, library *net.TCPConn, server *conn, first []byte) error {
	server.relayed = true
	defer context.AfterFunc(ctx, func() {
		if !server.unwanted.Load() {
			server.abandon()
		}
		server.Close()
		reset(library)
	})()
	defer server.Close()
	defer reset(library)
	hello := first
	if !isClientHello(first) {
		if _, err := server.Write(first); err != nil {
			return err
		}
		hello = pass(library, library, server)
	}
	if hello == nil {
		return nil
	}
	if secure, err := acceptTLS(ctx, library, hello, server); err == nil { // else the library has got an alert
		pass(secure, library, server)
	}
	return nil
}

// pass relays plain, which is the library's connection or TLS on it. If the library begins TLS, pass returns its first
// message.
func pass(plain halfCloser, library *net.TCPConn, server *conn) (hello []byte) {
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		_, err := io.Copy(struct{ io.Writer }{plain}, server)
		if err == nil {
			err = plain.CloseWrite()
		}
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			reset(library)
		}
	}()
	defer func() {
		if hello == nil {
			reset(library)
		}
		server.in.setDeadline(past)
		<-answered
		server.in.setDeadline(never)
	}()
	buffer := make([]byte, 32<<10)
	for {
		relays.busy.Add(-1)
		n, readErr := plain.Read(buffer)
		relays.busy.Add(1)
		if plain == library && isClientHello(buffer[:n]) {
			return buffer[:n]
		}
		if _, err := server.Write(buffer[:n]); err != nil {
			if guesthand.Returned() && !errors.Is(err, net.ErrClosed) { // the library's Write has succeeded
				relays.lose(notSent(server.address, err))
			}
			return nil
		}
		if readErr == io.EOF && server.CloseWrite() == nil { // the library may still read: Close looks the same from here
			server.unwanted.Store(true)
			relays.busy.Add(-1)
			<-answered
			relays.busy.Add(1)
		}
		if readErr != nil {
			return nil
		}
	}
}
