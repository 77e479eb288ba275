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

// checkDialer calls an application's own dial function, because that function may refuse some addresses. The call uses Go's
// in-memory network, where a dial that has passed all of the function's rules ends with "connection refused".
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
	case strings.Contains(err.Error(), syscall.ECONNREFUSED.Error()): // the function may keep only the text of the error
		return nil
	case errors.Is(err, syscall.ENOTSUP): // the in-memory network cannot call a dialer's Control function
		return d.originalCheckDialer(r)
	}
	return err
}
