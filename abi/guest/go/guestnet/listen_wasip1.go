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
	"syscall"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/internal/names"
)

// A library dials an IP address without asking anybody, so the listeners for those are always there. A name gets its
// listeners when it is looked up.
func init() {
	entries, err := allowed("")
	for _, entry := range entries {
		if at, isName := netip.ParseAddrPort(entry); isName == nil {
			_, failed := listen(at, func() string { return entry })
			err = errors.Join(err, failed)
		}
	}
	if err != nil {
		panic("guestnet: " + err.Error())
	}
	names.Add(lookUp)
	names.Listen = listenFor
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

// named has the listeners for the names that this message, or this worker instance, has looked up.
var named struct {
	sync.Mutex
	servers       map[netip.AddrPort]*namedServer
	made, lookUps int
}

type namedServer struct {
	name     string // the latest that had this address
	listener net.Listener
	lastUse  int // named.lookUps
}

// keptNames bounds named in a worker instance. The connections of a forgotten name stay open.
const keptNames = 128

// reserved begins the addresses for names whose real ones are not known. tcp.allow cannot have that range.
const reserved = 240

// lookUp gives a name a reserved address.
func lookUp(name string) (netip.Addr, error) {
	addr := reservedFor(name)
	listed, err := listenFor(name, []netip.Addr{addr})
	if err == nil && !listed {
		err = fmt.Errorf("%s is not in tcp.allow", name)
	}
	return addr, err
}

func reservedFor(name string) netip.Addr {
	named.Lock()
	defer named.Unlock()
	for at, s := range named.servers {
		if s.name == name && at.Addr().AsSlice()[0] == reserved {
			return at.Addr()
		}
	}
	named.made++
	n := named.made
	return netip.AddrFrom4([4]byte{reserved, byte(n >> 16), byte(n >> 8), byte(n)})
}

// listenFor listens at the addresses of a name, on the ports that tcp.allow has for it.
func listenFor(name string, addrs []netip.Addr) (listed bool, err error) {
	entries, err := allowed(name)
	for _, entry := range entries {
		port := entry[strings.LastIndexByte(entry, ':')+1:]
		for _, addr := range addrs {
			err = errors.Join(err, listenAs(name, netip.MustParseAddrPort(net.JoinHostPort(addr.String(), port))))
		}
	}
	return len(entries) > 0, err
}

func listenAs(name string, at netip.AddrPort) (err error) {
	named.Lock()
	defer named.Unlock()
	s := named.servers[at]
	if s == nil {
		s = &namedServer{}
		s.listener, err = listen(at, func() string { return fmt.Sprintf("%s:%d", s.name, at.Port()) })
		if errors.Is(err, syscall.EADDRINUSE) { // tcp.allow also has the address
			return nil
		} else if err != nil {
			return err
		}
		if named.servers == nil {
			named.servers = map[netip.AddrPort]*namedServer{}
		}
		named.servers[at] = s
	}
	named.lookUps++
	s.name, s.lastUse = name, named.lookUps
	return nil
}

func forgetNames() {
	named.Lock()
	defer named.Unlock()
	for _, s := range named.servers {
		s.listener.Close()
	}
	named.servers, named.made = nil, 0
}

// forgetOldNames keeps the most recently used names. Other names do not get the free addresses, which a library may remember.
func forgetOldNames() {
	named.Lock()
	defer named.Unlock()
	if len(named.servers) <= keptNames {
		return
	}
	latestFirst := func(a, b netip.AddrPort) int { return named.servers[b].lastUse - named.servers[a].lastUse }
	for _, at := range slices.SortedFunc(maps.Keys(named.servers), latestFirst)[keptNames:] {
		named.servers[at].listener.Close()
		delete(named.servers, at)
	}
}

// listening counts the goroutines of listen.
var listening atomic.Int64

// alone reports whether this is the handler's only goroutine.
func alone() bool { return runtime.NumGoroutine() == 1+int(listening.Load()) }

// listen relays the connections that come in at an address of the module to a server.
func listen(at netip.AddrPort, server func() string) (net.Listener, error) {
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
			address := server()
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
