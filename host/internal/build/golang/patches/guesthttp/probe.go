//go:build ignore

package guesthttp

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"

	"github.com/guesthand/guesthand/abi/guest/go/internal/names"
)

var probing sync.Mutex

// checkDialer tries an application's own dial function, which may refuse addresses. In Go's in-memory network, a dial that has
// passed all rules ends with "connection refused".
func (d *diverted) checkDialer(r *http.Request) error {
	if d.DialContext == nil || codeOf(d.DialContext) == plainDial || d.DialTLSContext != nil || d.DialTLS != nil {
		return d.originalCheckDialer(r)
	}
	host := r.URL.Hostname()
	addrs, err := addressesOf(host)
	if err != nil || len(addrs) == 0 {
		return d.originalCheckDialer(r)
	}
	probing.Lock()
	defer probing.Unlock()
	names.Probed[strings.TrimSuffix(host, ".")] = addrs
	defer clear(names.Probed)
	conn, err := d.DialContext(r.Context(), "tcp", net.JoinHostPort(host, cmp.Or(r.URL.Port(), defaultPorts[r.URL.Scheme])))
	switch {
	case err == nil:
		return conn.Close()
	case strings.Contains(err.Error(), syscall.ECONNREFUSED.Error()): // the function may not wrap its errors
		return nil
	case errors.Is(err, syscall.ENOTSUP): // that network does not call a Control
		return d.originalCheckDialer(r)
	}
	return err
}
