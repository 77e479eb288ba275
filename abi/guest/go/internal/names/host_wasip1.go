//go:build wasip1

package names

import (
	"errors"
	"net/netip"
	"runtime"
	"strings"
	"sync"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// ErrSkipped means that the host has no addresses to give, and takes the name in their place.
var ErrSkipped = errors.New("the host has not looked the name up")

// Answered is true after the first lookup. From then on, a request's Host header says which name an address stands for.
var Answered bool

// asking has the lookups under way, by name. The resolver asks for IPv4 and IPv6 at the same time.
var asking sync.Map

// open stays below the host's limit of lookups at once.
var open = make(chan struct{}, 64)

// Real returns the addresses that the host finds for a name, or none if the name does not exist.
func Real(name string) ([]netip.Addr, error) {
	lookup, _ := asking.LoadOrStore(name, sync.OnceValues(func() ([]netip.Addr, error) {
		defer asking.Delete(name)
		open <- struct{}{}
		defer func() { <-open }()
		return ask(name)
	}))
	return lookup.(func() ([]netip.Addr, error))()
}

func ask(name string) (addrs []netip.Addr, err error) {
	var answer []byte
	call, err := guesthand.Begin("dns_lookup", name, nil)
	if err == nil {
		answer, err = call.Wait()
	}
	if errors.Is(err, guesthand.ErrAbsent) || errors.Is(err, guesthand.ErrMalformed) { // older hosts lack the call
		return nil, ErrSkipped
	}
	for _, line := range strings.Fields(string(answer)) {
		addr, err := netip.ParseAddr(line)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, addr)
		Answered = true
	}
	return addrs, err
}

// onlyDials reports whether all goroutines that wait for the resolver are in a Dial. The resolver does not tell.
func onlyDials() bool {
	stacks := make([]runtime.StackRecord, runtime.NumGoroutine()+8)
	n, _ := runtime.GoroutineProfile(stacks)
	dials, lookups := 0, 0
	for i := range min(n, len(stacks)) {
		for _, pc := range stacks[i].Stack() {
			switch runtime.FuncForPC(pc).Name() {
			case "net.(*Resolver).resolveAddrList":
				dials++
			case "net.(*Resolver).lookupIPAddr", "net.(*Resolver).lookupHost":
				lookups++
			}
		}
	}
	return dials > 0 && dials >= lookups
}
