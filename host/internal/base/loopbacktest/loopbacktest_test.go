package loopbacktest

// No test here dials an address outside loopback or asks the system's name server, even if the barrier is broken.
// They call the checks with addresses as text.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/dialer"
)

// part tells the test binary what to do as a child.
const part = "GUESTHAND_TEST_PART"

func TestMain(m *testing.M) {
	tests := Confine(m)
	if os.Getenv(part) == "command" {
		fmt.Println(attempt())
		return
	}
	os.Exit(tests.Run())
}

// attempt asks the barrier of this process about an address.
func attempt() error {
	return dialer.Confined(&net.Dialer{}).ControlContext(context.Background(), "tcp4", "192.0.2.1:80", nil)
}

// newBarrier returns a barrier, and a function that returns and forgets what it recorded.
func newBarrier(search ...string) (b *barrier, recorded func() string) {
	var mu sync.Mutex
	var attempts []string
	b = &barrier{search: search, record: func(attempt string) {
		mu.Lock()
		defer mu.Unlock()
		attempts = append(attempts, attempt)
	}}
	return b, func() string {
		mu.Lock()
		defer mu.Unlock()
		all := strings.Join(slices.Compact(attempts), "; ")
		attempts = nil
		return all
	}
}

func TestOnlyLoopbackIsDialled(t *testing.T) {
	b, recorded := newBarrier()
	for address, allowed := range map[string]bool{
		"127.0.0.1:80": true, "127.8.8.8:1": true, "[::1]:80": true, "[::ffff:127.0.0.1]:80": true,
		"192.0.2.1:80": false, "10.0.0.1:80": false, "169.254.0.1:80": false, "0.0.0.0:80": false, "[::]:80": false,
		"224.0.0.1:80": false, "[2001:db8::1]:80": false, "[fe80::1%lo]:80": false, "[::127.0.0.1]:80": false,
		"[64:ff9b::7f00:1]:80": false, "[::ffff:192.0.2.1]:80": false, "localhost:80": false, "": false,
	} {
		err := b.checkDial("tcp", address)
		if got := recorded(); allowed && (err != nil || got != "") || !allowed && (!errors.Is(err, errRefused) || got != "dial "+address) {
			t.Errorf("%q: %v, recorded %q", address, err, got)
		}
	}
	if err := b.checkDial("unix", "/some.sock"); err != nil {
		t.Error(err)
	}
}

// What a dialer's own guard refuses is no attempt. What it lets through is one.
func TestBarrierIsBehindTheGuard(t *testing.T) {
	b, recorded := newBarrier()
	errGuard := errors.New("the guard refuses")
	for _, verdict := range []error{errGuard, nil} {
		for _, d := range []*net.Dialer{
			{ControlContext: func(context.Context, string, string, syscall.RawConn) error { return verdict }},
			{Control: func(string, string, syscall.RawConn) error { return verdict }},
		} {
			b.confineDialer(d)
			err := d.ControlContext(t.Context(), "tcp4", "192.0.2.1:80", nil)
			if got := recorded(); verdict != nil && (!errors.Is(err, errGuard) || got != "") ||
				verdict == nil && (!errors.Is(err, errRefused) || got != "dial 192.0.2.1:80") {
				t.Errorf("the guard says %v: %v, recorded %q", verdict, err, got)
			}
		}
	}
	if d := dialer.Confined(&net.Dialer{Resolver: &net.Resolver{}}); d.Resolver.Dial == nil {
		t.Error("a dialer with a resolver of its own would ask the system's name server")
	}
}

func TestTransportAndItsClones(t *testing.T) {
	b, recorded := newBarrier()
	transport := &http.Transport{Proxy: http.ProxyURL(&url.URL{Host: "127.0.0.1:1"})}
	b.confineTransport(transport)
	for host, allowed := range map[string]bool{
		"127.0.0.1:80": true, "[::1]:80": true, "localhost": true, "shop.example": true,
		"192.0.2.1": false, "[2001:db8::1]:80": false, "example.com": false,
	} {
		proxy, err := transport.Clone().Proxy(&http.Request{URL: &url.URL{Scheme: "http", Host: host}})
		if got := recorded(); proxy != nil || (err == nil) != allowed || (got == "request to "+host) == allowed {
			t.Errorf("%s: proxy %v, %v, recorded %q", host, proxy, err, got)
		}
	}
}

func TestNoNameIsFound(t *testing.T) {
	b, recorded := newBarrier(append(searchDomains(), ".corp.example.net")...)
	r := &net.Resolver{}
	b.confineResolver(r)
	if !r.PreferGo || r.Dial == nil {
		t.Fatal("the resolver would ask the system's name server")
	}
	for name, want := range map[string]string{
		"shop.example": "", "A.Test.": "", "no-such-broker": "", "shop.example.corp.example.net": "",
		"API.example.com": "look up api.example.com", "example.org.": "look up example.org", trap: "request of an HTTP client",
	} {
		_, err := r.LookupHost(t.Context(), name)
		var dns *net.DNSError
		if got := recorded(); !errors.As(err, &dns) || !dns.IsNotFound || !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%s: %v, recorded %q, want %q", name, err, got, want)
		}
	}
	if _, err := (&nameServer{}).Write([]byte("short")); err == nil {
		t.Error("half a query is accepted")
	}
}

// Confine has changed the defaults of this process, and loopback still works, also by name.
func TestDefaults(t *testing.T) {
	if !net.DefaultResolver.PreferGo || net.DefaultResolver.Dial == nil || os.Getenv("AWS_EC2_METADATA_DISABLED") != "true" {
		t.Error("the resolver or the AWS SDK is not confined")
	}
	for host, want := range map[string]string{"192.0.2.1": "http://" + trap, "example.com": "http://" + trap, "127.0.0.1": "<nil>", "a.example": "<nil>"} {
		for _, scheme := range []string{"http", "https"} {
			proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: scheme, Host: host}})
			if err != nil || fmt.Sprint(proxy) != want {
				t.Errorf("%s://%s has the proxy %v, %v, want %s", scheme, host, proxy, err, want)
			}
		}
	}
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	res, err := http.Get(strings.Replace(server.URL, "127.0.0.1", "localhost", 1))
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
}

// TestChild is the test run that TestAttemptsFailTheRun starts. It passes whatever the barrier says, like a test that
// is content with any error.
func TestChild(t *testing.T) {
	switch os.Getenv(part) {
	case "dial":
		t.Log(attempt())
	case "request":
		t.Log(http.DefaultTransport.(*http.Transport).Proxy(&http.Request{URL: &url.URL{Scheme: "http", Host: "192.0.2.1"}}))
	case "parent":
		t.Log(child(t, "command").Run())
	case "proxy":
		TestDefaults(t)
	}
	if strings.Contains(os.Getenv("HTTPS_PROXY")+os.Getenv("http_proxy"), trap) {
		t.Error("go and npm would get the trap as their proxy")
	}
}

func child(t *testing.T, role string, env ...string) *exec.Cmd {
	c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestChild$")
	c.Env = append(append(os.Environ(), part+"="+role), env...)
	return c
}

func TestAttemptsFailTheRun(t *testing.T) {
	for _, tt := range []struct {
		part   string
		status int
		want   string
	}{
		{"proxy", 0, "PASS"},
		{"dial", 1, headline + "\n\tdial 192.0.2.1:80\n"},
		{"request", 1, headline + "\n\trequest to 192.0.2.1\n"},
		{"parent", 1, headline + "\n\tdial 192.0.2.1:80\n"},
		{"command", exitRefused, headline + "\n\tdial 192.0.2.1:80\n"}, // no process would read its record
	} {
		c := child(t, tt.part, Record+"=", "HTTPS_PROXY=127.0.0.1:1", "NO_PROXY=*")
		out, err := c.CombinedOutput()
		if c.ProcessState.ExitCode() != tt.status || !strings.Contains(string(out), tt.want) {
			t.Errorf("%s: %v, want status %d and %q:\n%s", tt.part, err, tt.status, tt.want, out)
		}
	}
}
