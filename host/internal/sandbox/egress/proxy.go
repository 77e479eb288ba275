package egress

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
)

// Proxy is an HTTP proxy. The client opens a tunnel through it for each connection, also for plain http. So the proxy's
// own answers, which may repeat the password, never reach a guest.
type Proxy struct {
	Server         Target // Target.CheckProxy must accept it
	User, Password string
	Except         []Target // servers that are reached directly
	// Resolves leaves it to the proxy to look up names, and to check their addresses. Otherwise the client does both,
	// and gives the proxy an address. It always does so for servers that only "*" allows.
	Resolves bool
}

// proxyNetworks are where a proxy may be. The operator has chosen it, so it may have any private address.
var proxyNetworks = Networks{Private: []netip.Prefix{p("0.0.0.0/0"), p("::/0")}}

// CheckProxy returns an error if the server t cannot be a proxy.
func (t Target) CheckProxy() error {
	if addr, literal := t.Addr(); literal {
		if reason := proxyNetworks.Refuses(addr); reason != "" {
			return errors.New("cannot be reached: " + reason)
		}
	}
	return nil
}

// dialer returns the function that opens a route's connections, without TLS.
func (o *Options) dialer(r route) dialFunc {
	if o.Proxy == nil || slices.ContainsFunc(o.Proxy.Except, func(t Target) bool { return t.Allows(r.server) }) {
		return o.networksOf(r).Dialer(o.Resolver).DialContext
	}
	return func(ctx context.Context, _, _ string) (conn net.Conn, err error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		hosts, err := o.hostsForProxy(ctx, r)
		if err != nil {
			return nil, err
		}
		for _, host := range hosts {
			if conn, err = o.tunnel(ctx, joinPort(host, r.server.port)); err == nil {
				return conn, nil
			}
		}
		return nil, fmt.Errorf("the proxy %s (http.proxy): %w", o.Proxy.Server, err)
	}
}

func joinPort(host string, port uint16) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// maxTunnels is how many of a server's addresses are tried.
const maxTunnels = 4

// hostsForProxy returns the name or the checked addresses to ask the proxy for; at least one.
func (o *Options) hostsForProxy(ctx context.Context, r route) (hosts []string, err error) {
	if _, literal := r.server.Addr(); literal || o.Proxy.Resolves && !r.stranger {
		return []string{r.server.host}, nil // the guard has checked a literal
	}
	addrs, err := o.Resolver.LookupNetIP(ctx, "ip", r.server.host)
	if err != nil && !r.stranger {
		return nil, fmt.Errorf("%w; if only the proxy can look up names, set http.proxy.resolves", err)
	}
	// IPv4 comes first, since the proxy may lack IPv6.
	slices.SortStableFunc(addrs, func(a, b netip.Addr) int { return a.Unmap().BitLen() - b.Unmap().BitLen() })
	for _, addr := range addrs {
		if err = o.networksOf(r).check(addr); err == nil {
			hosts = append(hosts, addr.Unmap().String())
		}
	}
	if len(hosts) == 0 {
		return nil, err
	}
	return hosts[:min(len(hosts), maxTunnels)], nil
}

// tunnel returns a connection to the address through the proxy.
func (o *Options) tunnel(ctx context.Context, address string) (net.Conn, error) {
	at := o.Proxy.Server
	dial := proxyNetworks.Dialer(o.Resolver).DialContext
	if at.scheme == "https" {
		dial = encrypted(dial, &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: o.Roots, ServerName: at.host})
	}
	conn, err := dial(ctx, "tcp", joinPort(at.host, at.port))
	if err != nil {
		return nil, err
	}
	abandon := func() { _ = conn.Close() } // the reason for it is the error that counts
	stop := context.AfterFunc(ctx, abandon)
	err = o.Proxy.connect(conn, address)
	if !stop() {
		return nil, ctx.Err()
	}
	if err != nil {
		abandon()
		return nil, err
	}
	return conn, nil
}

func (p *Proxy) connect(conn net.Conn, address string) error {
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address,
		Header: http.Header{"User-Agent": userAgent}}
	if p.User != "" {
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(p.User+":"+p.Password)))
	}
	if err := req.Write(conn); err != nil {
		return err
	}
	// The buffer takes nothing from the tunnel, because in HTTP and TLS the client speaks first.
	res, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxResponseHeader)), req)
	switch {
	case err != nil:
		return errors.New("did not answer CONNECT in HTTP") // err may repeat what was sent
	case res.StatusCode/100 == 2:
		return nil
	case res.StatusCode == http.StatusProxyAuthRequired, res.StatusCode == http.StatusUnauthorized: // Tinyproxy: 401
		return fmt.Errorf("answered %d; check its user and password", res.StatusCode)
	case res.StatusCode == http.StatusForbidden && !p.Resolves:
		return fmt.Errorf("answered 403 to CONNECT %s; if it allows servers by name, set http.proxy.resolves", address)
	}
	return fmt.Errorf("answered %d to CONNECT %s", res.StatusCode, address)
}
