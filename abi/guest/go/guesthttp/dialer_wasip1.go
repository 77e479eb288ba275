//go:build wasip1

package guesthttp

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"unsafe"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/internal/names"
)

// The host makes the connections, so a transport's dialer is never called. Most only set timeouts. But some refuse
// addresses, and that must not get lost without a word.

// plainDial is the code of every method value dialer.DialContext, and oldDial that of dialer.Dial.
var plainDial, oldDial = codeOf(new(net.Dialer).DialContext), codeOf(new(net.Dialer).Dial)

func codeOf(f any) uintptr { return reflect.ValueOf(f).Pointer() }

// methodValue is how Go stores those.
type methodValue struct {
	_        uintptr
	receiver *net.Dialer
}

// checkDialer applies a dialer's rule for addresses if it can, and warns otherwise.
//
//lint:file-ignore SA1019 old libraries still set Dial and DialTLS
func (d *diverted) checkDialer(r *http.Request) error {
	switch secure := r.URL.Scheme == "https"; {
	case secure && d.DialTLSContext != nil:
		warnSkipped(d.DialTLSContext)
	case secure && d.DialTLS != nil:
		warnSkipped(d.DialTLS)
	case d.DialContext != nil && codeOf(d.DialContext) == plainDial:
		return control((*(**methodValue)(unsafe.Pointer(&d.DialContext))).receiver, r)
	case d.DialContext != nil:
		warnSkipped(d.DialContext)
	case d.Dial != nil && codeOf(d.Dial) == oldDial:
		return control((*(**methodValue)(unsafe.Pointer(&d.Dial))).receiver, r)
	case d.Dial != nil:
		warnSkipped(d.Dial)
	}
	return nil
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}

// control calls a dialer's Control for each address of the server, because the host may connect to any of them.
func control(dialer *net.Dialer, r *http.Request) error {
	if dialer.Control == nil && dialer.ControlContext == nil {
		return nil
	}
	addrs, err := addressesOf(r.URL.Hostname())
	switch {
	case errors.Is(err, names.ErrSkipped) && dialer.ControlContext != nil:
		warnSkipped(dialer.ControlContext)
	case errors.Is(err, names.ErrSkipped):
		warnSkipped(dialer.Control)
	case err != nil && !errors.Is(err, guesthand.ErrNotGranted): // the request itself is refused, or signed by the host
		return &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	for _, addr := range addrs {
		address := net.JoinHostPort(addr.String(), cmp.Or(r.URL.Port(), defaultPorts[r.URL.Scheme]))
		network := "tcp6"
		if addr.Is4() {
			network = "tcp4"
		}
		if dialer.ControlContext != nil {
			err = dialer.ControlContext(r.Context(), network, address, noSocket{})
		} else {
			err = dialer.Control(network, address, noSocket{})
		}
		if err != nil {
			to, _ := netip.ParseAddrPort(address) // only for the text
			return &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
		}
	}
	return nil
}

// addressesOf leaves out public IPv6 addresses if there is IPv4. Many rules refuse all of IPv6, and Go then tries IPv4.
func addressesOf(host string) ([]netip.Addr, error) {
	if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1"
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr.Unmap()}, nil
	}
	addrs, err := names.Real(host)
	if slices.ContainsFunc(addrs, netip.Addr.Is4) {
		addrs = slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool {
			return a.Is6() && a.IsGlobalUnicast() && !a.IsPrivate()
		})
	}
	return addrs, err
}

// noSocket is what Control gets. The options that it would set on a socket change no result.
type noSocket struct{}

func (noSocket) Control(func(uintptr)) error    { return nil }
func (noSocket) Read(func(uintptr) bool) error  { return errors.ErrUnsupported }
func (noSocket) Write(func(uintptr) bool) error { return errors.ErrUnsupported }

// skipped has the code of the dialers that this instance has looked at.
var skipped sync.Map

func warnSkipped(dial any) {
	code := codeOf(dial)
	if _, seen := skipped.LoadOrStore(code, true); seen {
		return
	}
	f := runtime.FuncForPC(code)
	if strings.HasPrefix(f.Name(), "github.com/aws/aws-sdk-go-v2/") { // it only traces a plain dialer
		return
	}
	file, line := f.FileLine(f.Entry())
	guesthand.Logf(guesthand.LevelWarn, "a transport's dialer is skipped, because the host makes the connections: "+
		"%s (%s:%d); put its rules for addresses into http.allow and http.allow_private, and remove it",
		f.Name(), path.Base(file), line)
}
