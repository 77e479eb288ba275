// Package loopbacktest keeps this repository's tests on loopback. Some tests ask for the metadata service of a cloud
// and expect a guard to refuse. If that guard breaks, the barrier here refuses instead, and fails the test run.
//
// The barrier shares no code with the guards. It covers:
//   - the dialers of the host, such as that of a handler's HTTP client;
//   - http.DefaultTransport, its clones, and every transport that takes its proxy from the environment;
//   - the default resolver, which answers from /etc/hosts and sends no query, not even to loopback.
//
// It does not see a broker's TCP client that is given an IP address, or other programs that a test starts.
package loopbacktest

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/dialer"
)

// Record is the environment variable with the file in which a test process and its children record what the
// barrier refused. A test that builds a child's environment from nothing must pass it on.
const Record = "GUESTHAND_TEST_REFUSED"

// Confine puts up the barrier for the rest of the process. Call it first in TestMain, so that it also holds where the
// test binary runs as a child. It also keeps the tests out of the user's cache of compiled modules.
//
// Use the result in place of m: its Run fails if the barrier refused something, here or in a child. In a process
// that has no record, because neither it nor a parent called Run, the first refusal ends the process.
func Confine(m *testing.M) interface{ Run() int } {
	b := &barrier{record: record, search: searchDomains()}
	dialer.Barrier = b.confineDialer
	b.confineResolver(net.DefaultResolver)
	b.confineTransport(http.DefaultTransport.(*http.Transport))
	// The AWS SDK asks the machine's metadata service for what the environment does not say.
	if err := errors.Join(trapProxy(), leaveUserCache(), os.Setenv("AWS_EC2_METADATA_DISABLED", "true")); err != nil {
		panic(fmt.Errorf("loopbacktest: %w", err))
	}
	return watched{m}
}
