package connect

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lookupTimeout lets the system's resolver try three name servers twice, for five seconds each.
	lookupTimeout = 30 * time.Second
	// freshWait is how long a connection waits for a lookup if an earlier one has found addresses.
	freshWait = 500 * time.Millisecond
	// nextAddress is how long an address has before the next one is tried beside it, as in package net.
	nextAddress = 300 * time.Millisecond
)

// Names opens connections without letting a slow lookup use up their time. If the first name server is down, each lookup takes five
// seconds, and a driver gives a whole call no more than that. So a lookup outlasts the call that has begun it, and later calls use
// its answer while the next lookup is slow. The zero value is ready to use. Its methods may be called concurrently.
type Names struct {
	// lookup replaces the system's resolver in tests.
	lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)

	mu    sync.Mutex
	hosts map[string]*name
}

// name has the lookups of one host. Names.mu guards it.
type name struct {
	addrs   []netip.Addr  // of the last lookup that has found some
	err     error         // of the last lookup
	looking chan struct{} // closed when the running lookup ends; nil if none runs
}

// Learn looks up the hosts of some addresses, so that the first connections need not wait for that. Those report a failure.
func (n *Names) Learn(ctx context.Context, addrs ...string) {
	var looking sync.WaitGroup
	for _, addr := range addrs {
		if host, _, named := hostOf(addr); named {
			looking.Go(func() { _, _ = n.resolve(ctx, host) })
		}
	}
	looking.Wait()
}

// Dial returns a function that connects with d. The timeout of d begins after the lookup.
func (n *Names) Dial(d *net.Dialer) Dial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, port, named := hostOf(addr)
		if !named || network == "unix" {
			return d.DialContext(ctx, network, addr)
		}
		addrs, err := n.resolve(ctx, host)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		return dialAny(ctx, addrs, func(ctx context.Context, ip netip.Addr) (net.Conn, error) {
			return d.DialContext(ctx, network, net.JoinHostPort(ip.Unmap().String(), port))
		})
	}
}

func hostOf(addr string) (host, port string, named bool) {
	host, port, err := net.SplitHostPort(addr)
	_, notIP := netip.ParseAddr(host)
	return host, port, err == nil && host != "" && notIP != nil
}

// resolve returns at least one address of a host. It uses earlier ones if the lookup is slow, but not if it fails at once: then the
// name may be gone, and its address may be another server's.
func (n *Names) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	known, earlier, done := n.begin(host)
	var slow <-chan time.Time
	if len(earlier) > 0 {
		slow = time.After(freshWait)
	}
	select {
	case <-slow:
		return earlier, nil
	case <-ctx.Done():
		return nil, &net.DNSError{Name: host, Err: ctx.Err().Error(), UnwrapErr: ctx.Err(), IsTimeout: true}
	case <-done:
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return known.addrs, known.err
}

// begin starts a lookup, unless one runs.
func (n *Names) begin(host string) (known *name, earlier []netip.Addr, done chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hosts == nil {
		n.hosts = map[string]*name{}
	}
	if n.hosts[host] == nil {
		n.hosts[host] = &name{}
	}
	known = n.hosts[host]
	if known.looking == nil {
		known.looking = make(chan struct{})
		go n.look(host, known)
	}
	return known, known.addrs, known.looking
}

func (n *Names) look(host string, known *name) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	lookup := n.lookup
	if lookup == nil {
		lookup = net.DefaultResolver.LookupNetIP
	}
	addrs, err := lookup(ctx, "ip", host)
	n.mu.Lock()
	defer n.mu.Unlock()
	if failed := (*net.DNSError)(nil); err == nil || errors.As(err, &failed) && failed.IsNotFound {
		known.addrs = addrs
	}
	known.err = err
	close(known.looking)
	known.looking = nil
}

// dialAny returns the first connection that opens, or else the first error. An address that does not answer delays the next one
// only by nextAddress.
func dialAny(ctx context.Context, addrs []netip.Addr, dial func(context.Context, netip.Addr) (net.Conn, error)) (won net.Conn, first error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	for begun, ended := 0, 0; ended < begun || won == nil && begun < len(addrs); {
		var next <-chan time.Time
		if won == nil && begun < len(addrs) {
			go func(ip netip.Addr) {
				conn, err := dial(ctx, ip)
				results <- result{conn, err}
			}(addrs[begun])
			begun++
			next = time.After(nextAddress)
		}
		select {
		case <-next:
		case r := <-results:
			ended++
			switch {
			case r.err != nil:
				first = cmp.Or(first, r.err)
			case won != nil:
				_ = r.conn.Close() // another address was faster
			default:
				won = r.conn
				cancel()
			}
		}
	}
	if won != nil {
		return won, nil
	}
	return nil, first
}
