package capabilities_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const rustConfig = sitetest.TCPQueue + `
[handlers.rust]
send = ["q"]
result = "2MiB"
memory = "16MiB"
http = { allow = ["%s"], allow_private = ["127.0.0.1"] }
tcp = { allow = ["127.0.0.1:%d"], allow_private = ["127.0.0.1"], roots = "cert.pem" }
[handlers.durable]
durable = true
[handlers.broken]
config = { broken = "no templates" }
`

// rustForWASIP2 returns the command that builds a plain module for WASI 0.2.
func rustForWASIP2(t *testing.T) string {
	bin := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_RUST"), "bin")
	return fmt.Sprintf("PATH=%q:$PATH rustc --edition 2021 --target wasm32-wasip2 -C link-arg=--skip-wit-component", bin)
}

func rustForWASIP1(t *testing.T) string {
	for _, rustc := range []string{"/usr/bin/rustc", "rustc"} { // Debian's is the oldest that the SDK supports
		if command := sitetest.RustForWASI(t, rustc); command != "" {
			return command
		}
	}
	t.Skip("no rustc with a target and a linker for wasip1 is here")
	return ""
}

func buildRustFeatures(s *sitetest.Site, rustc string) []byte {
	source := filepath.Join(hosttest.Root(), "host/command/internal/e2e/testdata", "rust", "features.rs")
	s.Shell(fmt.Sprintf("%s --crate-type cdylib -C opt-level=1 -C strip=symbols -C panic=abort %q -o built.wasm", rustc, source))
	wasm, err := os.ReadFile(filepath.Join(s.Dir, "built.wasm"))
	if err != nil {
		s.T.Fatal(err)
	}
	return wasm
}

// rustSite is a host with the handler testdata/rust/features.rs, and the servers that it may reach.
type rustSite struct {
	*sitetest.Site
	host    *sitetest.Process
	url     string
	peer    *tcpPeer
	release chan struct{} // lets one request for /held end
}

func newRustSite(t *testing.T, rustc string) *rustSite {
	s := &rustSite{Site: sitetest.New(t, ""), release: make(chan struct{}, 1)}
	s.ExpectError("plugin refused")
	web := httptest.NewServer(s)
	t.Cleanup(web.Close)
	s.url, s.peer = web.URL, newTCPPeer(s.Site)
	s.Write("config.toml", fmt.Sprintf(rustConfig, s.url, s.peer.port))
	wasm := buildRustFeatures(s.Site, rustc)
	for _, job := range []string{"rust", "durable", "broken"} {
		s.Put(job+".wasm", wasm)
	}
	s.host = s.Start()
	s.AwaitLoaded("rust")
	s.AwaitLoaded("durable")
	return s
}

func (s *rustSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/moved":
		http.Redirect(w, r, "/here", http.StatusFound)
	case "/held":
		select {
		case <-s.release:
		case <-r.Context().Done():
		}
	case "/echo":
		body, _ := io.ReadAll(r.Body) // the handler reports a body that is too short
		io.Copy(w, bytes.NewReader(body))
	}
}

func (s *rustSite) expect(t *testing.T, payload, want string) {
	t.Helper()
	if got := s.SendAndWait("rust", payload); !strings.Contains(got, want) {
		t.Errorf("%s: %.500q, want %q", payload, got, want)
	}
}

// The Rust SDK does with a running host what the SDK for Go does.
func TestRustSDK(t *testing.T) {
	t.Parallel()
	for _, target := range []struct {
		name    string
		rustc   func(*testing.T) string
		started string
	}{{"wasip1", rustForWASIP1, "constructed 0, started 1"}, {"wasip2", rustForWASIP2, "constructed 1, started 1"}} {
		t.Run(target.name, func(t *testing.T) {
			t.Parallel()
			s := newRustSite(t, target.rustc(t))
			s.expect(t, "started", target.started)
			s.expect(t, "panic", "panicked at 'boom', ")
			s.expect(t, "panic", "features.rs:")
			s.Refused("broken", "no templates")
			if out := s.Must("inspect", s.Plugin("rust.wasm")); strings.Contains(out, "must start an instance") {
				t.Errorf("the module has no image:\n%s", out)
			}
			t.Run("cohort", s.cohort)
			t.Run("send now", s.sendNow)
			t.Run("progress", s.progress)
			t.Run("signal", s.signal)
			t.Run("http", s.http)
			t.Run("tcp", s.tcp)
		})
	}
}

// For WASI 0.2, the linker does not call the constructors of a library.
func TestRustConstructorsWithoutStart(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	buildRustFeatures(s, rustForWASIP2(t)+" --cfg no_start")
	s.Says("invoke built.wasm --payload started", 0, "constructed 1, started 0")
}

func (s *rustSite) cohort(t *testing.T) {
	const fillers = 1000 // a whole page of members
	id := s.SendAndWait("rust", fmt.Sprint("cohort ", fillers))
	want := "rows done 1004=1003+1\n" + strings.Repeat("-", fillers) + `
1000 rust succeeded "<é>"
Some("high") Some(24)
[ff, fe, 0, 3f]
the result of member 1002: too large
1003 rust dead permanent: no customer
1 dead, [Some(NotGranted)]`
	if out, stderr, _ := s.Do("cohorts", "--wait", id); !strings.Contains(out, want) {
		t.Errorf("the closing job wrote\n%s%s\nwant\n%s", out, stderr, want)
	}
}

func (s *rustSite) sendNow(t *testing.T) {
	s.expect(t, "now", "failed afterwards")
	s.host.WaitFor("has got first")
	s.host.WaitFor("has got second")
	s.expect(t, "now other", "send to other: not granted")
}

func (s *rustSite) progress(t *testing.T) {
	for _, fraction := range []string{"1.01", "-0.5", "NaN"} {
		s.expect(t, "progress "+fraction+" "+s.url, "from 0 to 1")
	}
	for fraction, shown := range map[string]string{"0.04": "] 4% 4 of 10 rows", "1.0000001": "] 100% 4 of", "unknown": "4 of 10 rows"} {
		sender := s.Launch(s.Command("send", "q", "rust", "--payload", "progress "+fraction+" "+s.url+"/held", "--wait"))
		sender.WaitFor(shown)
		s.release <- struct{}{}
		if status := sender.Wait(); status != 0 {
			t.Errorf("%s: send ended with status %d: %s", fraction, status, sender.All())
		}
	}
}

func (s *rustSite) signal(t *testing.T) {
	s.Must("signal", "q", "approval", "--payload", "approved by Ada") // it is kept until a run waits for it
	if got := s.SendAndWait("durable", "signal approval"); got != "approved by Ada" {
		t.Errorf("the result is %q, want the signal's payload", got)
	}
}

func (s *rustSite) http(t *testing.T) {
	s.expect(t, "redirect "+s.url+"/moved", fmt.Sprintf("200 %s/here, 302 %s", s.url, strings.TrimPrefix(s.url, "http://")))
	// The sizes are none, less than a piece, exactly two pieces, and more than the handler's memory.
	for _, size := range []string{"0", "1000", "1048576", "20000001"} {
		if got := s.SendAndWait("rust", "stream "+s.url+"/echo "+size); got != size {
			t.Errorf("of %s bytes, %s came back", size, got)
		}
	}
}

func (s *rustSite) tcp(t *testing.T) {
	address := fmt.Sprint("127.0.0.1:", s.peer.port)
	s.expect(t, "tcp "+address+" echo", "equal: true")
	s.expect(t, "tcp "+address+" starttls", "equal: true")
	s.expect(t, "tcp "+address+" reset", "ConnectionReset")
	s.expect(t, "tcp "+strings.TrimPrefix(s.url, "http://")+" echo", "PermissionDenied")
}
