//go:build wasip1

package guestnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/internal/names"
)

// A library dials an IP address without asking anybody, so the listeners for those are always there. A name gets its
// listeners when it is looked up.
func init() {
	entries, err := allowed("")
	for _, entry := range entries {
		if at, isName := netip.ParseAddrPort(entry); isName == nil {
			_, failed := listen(at, entry)
			err = errors.Join(err, failed)
		}
	}
	if err != nil {
		panic("guestnet: " + err.Error())
	}
	names.Add(lookUp)
	names.Unknown = func(name string) { reportRefused(name, len(entries) > 0) }
	guesthand.OnReturn(func() error {
		if isWorker { // its connections last
			forgetOldNames()
			return nil
		}
		defer forgetNames()
		return relays.end()
	})
	runtime.Gosched() // lets the goroutines run until they wait
}

// allowed returns the entries of tcp.allow for a host, or all for "".
func allowed(host string) ([]string, error) {
	lines, err := guesthand.Call("tcp_allowed", host, nil, 0)
	if errors.Is(err, guesthand.ErrNotGranted) {
		return nil, nil
	}
	return strings.Fields(string(lines)), err
}

// reportRefused tells the host of a server that it was never asked for.
func reportRefused(name string, hasTCP bool) {
	class := "grant"
	if hasTCP {
		class = "address"
	}
	_, _ = guesthand.Call("run_refused", class, []byte(name+" is not in tcp.allow"), 0) // older hosts lack the call
}

// named has the names that this message, or this worker instance, has looked up.
var named struct {
	sync.Mutex
	hosts         map[string]*namedHost
	made, lookUps int
}

type namedHost struct {
	addr      netip.Addr
	listeners []net.Listener
	lastUse   int // named.lookUps
}

// keptNames bounds named in a worker instance. The connections of a forgotten name stay open.
const keptNames = 128

// lookUp gives a name an address in a reserved range, which tcp.allow cannot have.
func lookUp(name string) (addr netip.Addr, err error) {
	named.Lock()
	defer named.Unlock()
	named.lookUps++
	if h := named.hosts[name]; h != nil {
		h.lastUse = named.lookUps
		return h.addr, nil
	}
	entries, err := allowed(name)
	if err != nil {
		return addr, err
	}
	if len(entries) == 0 {
		return addr, fmt.Errorf("%s is not in tcp.allow", name)
	}
	named.made++
	n := named.made
	addr = netip.AddrFrom4([4]byte{240, byte(n >> 16), byte(n >> 8), byte(n)})
	h := &namedHost{addr: addr, lastUse: named.lookUps}
	for _, entry := range entries {
		port := entry[strings.LastIndexByte(entry, ':'):]
		listener, err := listen(netip.MustParseAddrPort(addr.String()+port), name+port)
		if err != nil {
			h.close()
			return addr, err
		}
		h.listeners = append(h.listeners, listener)
	}
	if named.hosts == nil {
		named.hosts = map[string]*namedHost{}
	}
	named.hosts[name] = h
	return addr, nil
}

func (h *namedHost) close() {
	for _, listener := range h.listeners {
		listener.Close()
	}
}

func forgetNames() {
	named.Lock()
	defer named.Unlock()
	for _, h := range named.hosts {
		h.close()
	}
	named.hosts, named.made = nil, 0
}

// forgetOldNames keeps the most recently used names. Other names do not get the free addresses, which a library may remember.
func forgetOldNames() {
	named.Lock()
	defer named.Unlock()
	if len(named.hosts) <= keptNames {
		return
	}
	latestFirst := func(a, b string) int { return named.hosts[b].lastUse - named.hosts[a].lastUse }
	for _, name := range slices.SortedFunc(maps.Keys(named.hosts), latestFirst)[keptNames:] {
		named.hosts[name].close()
		delete(named.hosts, name)
	}
}

// listening counts the goroutines of listen.
var listening atomic.Int64

// alone reports whether this is the handler's only goroutine.
func alone() bool { return runtime.NumGoroutine() == 1+int(listening.Load()) }

// listen relays the connections that come in at an address of the module to a server.
func listen(at netip.AddrPort, address string) (net.Listener, error) {
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(at))
	if err != nil {
		return nil, err
	}
	listening.Add(1)
	go func() {
		defer listening.Add(-1)
		for {
			library, closed := listener.AcceptTCP()
			if closed != nil {
				return
			}
			relays.start(func(ctx context.Context) error { return serve(ctx, library, address) })
		}
	}()
	return listener, nil
}

// explainReset runs once, because libraries try again.
var explainReset sync.Once

// serve returns an error only if the library cannot learn of it: it has written, and left without waiting for anything.
func serve(ctx context.Context, library *net.TCPConn, address string) error {
	first, closed := writtenSoFar(library)
	left := len(first) > 0 && (closed || guesthand.Returned())
	server, err := connect(ctx, "tcp", address)
	if err == nil {
		err = relay(ctx, library, server, first)
	} else {
		explainReset.Do(func() { guesthand.Logf(guesthand.LevelWarn, "a library's connection is reset: %v", err) })
		reset(library)
	}
	if err == nil || !left {
		return nil
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("no answer within %s after the handler returned", linger)
	}
	return notSent(address, err)
}

// writtenSoFar returns what a library writes before it first waits.
func writtenSoFar(library *net.TCPConn) (first []byte, closed bool) {
	var reader sync.WaitGroup
	reader.Go(func() {
		var err error // the relay gets it again, unless it is the deadline
		first, err = io.ReadAll(io.LimitReader(library, maxPiece))
		closed = err == nil && len(first) < maxPiece
	})
	takeTurns()
	library.SetReadDeadline(past)
	reader.Wait()
	library.SetReadDeadline(never)
	return first, closed
}
