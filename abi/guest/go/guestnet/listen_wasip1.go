//go:build wasip1

package guestnet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"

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
	guesthand.OnReturn(func() {
		relays.end()
		forgetNames()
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

// named has the names that this message has looked up.
var named struct {
	sync.Mutex
	addresses map[string]netip.Addr
	listeners []net.Listener
}

// lookUp gives a name an address in a reserved range, which tcp.allow cannot have.
func lookUp(name string) (netip.Addr, error) {
	named.Lock()
	defer named.Unlock()
	addr, ok := named.addresses[name]
	if ok {
		return addr, nil
	}
	entries, err := allowed(name)
	if err != nil {
		return addr, err
	}
	if len(entries) == 0 {
		return addr, fmt.Errorf("%s is not in tcp.allow", name)
	}
	n := len(named.addresses) + 1
	addr = netip.AddrFrom4([4]byte{240, byte(n >> 16), byte(n >> 8), byte(n)})
	for _, entry := range entries {
		port := entry[strings.LastIndexByte(entry, ':'):]
		listener, err := listen(netip.MustParseAddrPort(addr.String()+port), name+port)
		if err != nil {
			return addr, err
		}
		named.listeners = append(named.listeners, listener)
	}
	if named.addresses == nil {
		named.addresses = map[string]netip.Addr{}
	}
	named.addresses[name] = addr
	return addr, nil
}

func forgetNames() {
	named.Lock()
	defer named.Unlock()
	for _, listener := range named.listeners {
		listener.Close()
	}
	named.listeners = nil
	named.addresses = nil
}

// listen relays the connections that come in at an address of the module to a server.
func listen(at netip.AddrPort, address string) (net.Listener, error) {
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(at))
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			library, closed := listener.AcceptTCP()
			if closed != nil {
				return
			}
			relays.start(func(ctx context.Context) { serve(ctx, library, address) })
		}
	}()
	return listener, nil
}

// explainReset runs once, because libraries try again.
var explainReset sync.Once

func serve(ctx context.Context, library *net.TCPConn, address string) {
	server, err := connect(ctx, "tcp", address)
	if err != nil {
		explainReset.Do(func() { guesthand.Logf(guesthand.LevelWarn, "a library's connection is reset: %v", err) })
		reset(library)
		return
	}
	relay(ctx, library, server)
}
