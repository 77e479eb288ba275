package loopbacktest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"syscall"
	"time"
)

// barrier refuses what is not loopback.
type barrier struct {
	record func(attempt string) // called concurrently
	search []string             // the domains that the resolver appends to names
}

var errRefused = errors.New("tests may not leave loopback")

func (b *barrier) refuse(attempt string) error {
	b.record(attempt)
	return fmt.Errorf("%s: %w", attempt, errRefused)
}

// checkDial decides on a connection whose name is already resolved.
func (b *barrier) checkDial(network, address string) error {
	if strings.HasPrefix(network, "unix") {
		return nil
	}
	if to, err := netip.ParseAddrPort(address); err == nil && to.Addr().IsLoopback() {
		return nil
	}
	return b.refuse("dial " + address)
}

// confineDialer puts the barrier behind the dialer's own check, so that it only sees what that check lets through.
func (b *barrier) confineDialer(d *net.Dialer) {
	own, plain := d.ControlContext, d.Control
	d.ControlContext = func(ctx context.Context, network, address string, c syscall.RawConn) error {
		var err error
		switch {
		case own != nil:
			err = own(ctx, network, address, c)
		case plain != nil:
			err = plain(network, address, c)
		}
		if err != nil {
			return err
		}
		return b.checkDial(network, address)
	}
	if d.Resolver != nil && d.Resolver.Dial == nil { // it would ask the system's name server
		d.Resolver = net.DefaultResolver
	}
}

// confineTransport also checks in Proxy, which a clone keeps when it gets a dialer of its own.
func (b *barrier) confineTransport(t *http.Transport) {
	d := &net.Dialer{Timeout: 30 * time.Second} // as in http.DefaultTransport
	b.confineDialer(d)
	t.DialContext = d.DialContext
	t.Proxy = func(r *http.Request) (*url.URL, error) {
		addr, err := netip.ParseAddr(r.URL.Hostname())
		if err == nil && addr.IsLoopback() || err != nil && madeUp(r.URL.Hostname()) {
			return nil, nil
		}
		return nil, b.refuse("request to " + r.URL.Host)
	}
}

// trap is the name of a proxy that does not exist. The barrier records who looks it up.
const trap = "proxy.loopbacktest.invalid"

// trapProxy makes trap the proxy of all transports that take theirs from the environment, such as those of the AWS
// SDK and the OTLP exporter. net/http uses no proxy for loopback, so they ask for it only when they want to leave.
//
// net/http reads the environment once. The variables then get their values back, since go and npm may need them.
func trapProxy() (err error) {
	for name, value := range map[string]string{
		"HTTP_PROXY": trap, "http_proxy": trap, "HTTPS_PROXY": trap, "https_proxy": trap,
		"NO_PROXY": strings.Join(reserved, ","), "no_proxy": strings.Join(reserved, ","),
	} {
		before, set := os.LookupEnv(name)
		defer func() {
			if set {
				err = errors.Join(err, os.Setenv(name, before))
			} else {
				err = errors.Join(err, os.Unsetenv(name))
			}
		}()
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: "example.com"}})
	if err == nil && (proxy == nil || proxy.Host != trap) {
		return errors.New("net/http has already read its proxy from the environment; call Confine before any request")
	}
	return err
}
