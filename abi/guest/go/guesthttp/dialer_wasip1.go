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
	"strings"
	"sync"
	"unsafe"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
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

// control calls a dialer's Control if the URL has an IP address. Only the host learns the address of a name.
func control(dialer *net.Dialer, r *http.Request) error {
	if dialer.Control == nil && dialer.ControlContext == nil {
		return nil
	}
	host := r.URL.Hostname()
	if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1"
	}
	to, isName := netip.ParseAddrPort(net.JoinHostPort(host, cmp.Or(r.URL.Port(), defaultPorts[r.URL.Scheme])))
	address, network := net.TCPAddrFromAddrPort(to), "tcp6"
	if address.IP.To4() != nil {
		network = "tcp4"
	}
	var err error
	switch {
	case isName != nil && dialer.ControlContext != nil:
		warnSkipped(dialer.ControlContext)
	case isName != nil:
		warnSkipped(dialer.Control)
	case dialer.ControlContext != nil:
		err = dialer.ControlContext(r.Context(), network, address.String(), noSocket{})
	default:
		err = dialer.Control(network, address.String(), noSocket{})
	}
	if err != nil {
		return &net.OpError{Op: "dial", Net: "tcp", Addr: address, Err: err}
	}
	return nil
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
