package tcp_test

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/tcp"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// run takes the place of the engine, for one connection.
type run struct {
	capability.Run
	t         *testing.T
	session   capability.Session
	target    string
	afterwork *capability.Afterwork
}

func (r *run) Afterwork() *capability.Afterwork { return r.afterwork }
func (r *run) Context() context.Context         { return r.t.Context() }

func (r *run) Session(k *capability.Kind) capability.Session { return k.Begin(k, r, nil) }
func (*run) Kept(*capability.Kind) *any                      { return nil }

func (*run) Durable() bool                        { return false }
func (*run) Starting() bool                       { return false }
func (*run) Taped() bool                          { return true }
func (*run) Started(*capability.Kind) *sync.Map   { return new(sync.Map) }
func (*run) Log(slog.Level, string, ...slog.Attr) {}

// begin allows the address and loopback, unless the settings say otherwise.
func begin(t *testing.T, address string, s drivers.Settings) *run {
	for key, entry := range map[string]string{"allow": address, "allow_private": "127.0.0.1"} {
		if s[key] == nil {
			s[key] = []string{entry}
		}
	}
	if key, err := tcp.Kind.Prepare(s); err != nil {
		t.Fatal(key, err)
	}
	r := &run{t: t, target: address + "/1", afterwork: capability.NewAfterwork()}
	t.Cleanup(func() { r.afterwork.Close(t.Context()) })
	r.session = tcp.Kind.Begin(tcp.Kind, r, s)
	t.Cleanup(func() { r.end(new(abi.End)) })
	return r
}

func (r *run) end(end *abi.End) bool { return r.session.(capability.Holder).Ends(end) }

func (r *run) admit(verb, body string) *capability.Exchange {
	i := slices.IndexFunc(tcp.Kind.Ops, func(op *capability.Op) bool { return op.Name == "tcp_"+verb })
	x := &capability.Exchange{Op: tcp.Kind.Ops[i], Copied: func() {}}
	x.Target, x.Body = r.target, []byte(body)
	x.Err = r.session.Admit(x)
	return x
}

// call returns the answer, or what tcp_error says.
func (r *run) call(verb, body string) string {
	var a capability.Answer
	x := r.admit(verb, body)
	if x.Err == nil {
		a, x.Err = r.session.Do(r.t.Context(), x)
	}
	if r.session.Answered(x); x.Err != nil {
		return r.call("error", "")
	}
	return string(a.Body)
}

// want checks how the answer begins and ends. Without either, it must be empty.
func (r *run) want(verb, body, begins, ends string) {
	r.t.Helper()
	got := r.call(verb, body)
	if !strings.HasPrefix(got, begins) || !strings.HasSuffix(got, ends) || begins+ends == "" && got != "" {
		r.t.Errorf("%s %s: %q, want %s...%s", verb, r.target, got, begins, ends)
	}
}

// cancelled makes a call that the guest leaves as soon as it has begun.
func (r *run) cancelled(verb, body string) error {
	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	x := r.admit(verb, body)
	x.Copied = cancel
	_, err := r.session.Do(ctx, x)
	return err
}

// silent returns a server that accepts nothing by itself.
func silent(t *testing.T) (l net.Listener, address, port string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l, l.Addr().String(), fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}

func TestRefusals(t *testing.T) {
	_, address, port := silent(t)
	for to, want := range map[string][2]string{
		"LOCALHOST.:" + port:      {"EACCES connect to localhost", "is loopback and not in tcp.allow_private"},
		address:                   {"EACCES", "is not in tcp.allow"},
		"a.shop.example:1":        {"EACCES", "is not in tcp.allow"},
		"shop.example:" + port:    {"EACCES", "is not in tcp.allow"},
		"a.xshop.example:" + port: {"EACCES", "is not in tcp.allow"},
		"a.shop.example:" + port:  {"ENOTFOUND", "no such host"},
		"*.shop.example:" + port:  {"EINVAL", ""},
		"127.1:" + port:           {"EINVAL", "four decimal numbers"},
		"localhost":               {"EINVAL", ""},
	} {
		grant := drivers.Settings{"allow": []string{"localhost:" + port, "*.shop.example:" + port},
			"allow_private": []string{}}
		begin(t, to, grant).want("connect", "", want[0], want[1])
	}
}

func TestBounds(t *testing.T) {
	_, address, _ := silent(t)
	r := begin(t, address, drivers.Settings{"connections": 1, "bytes": "1KiB"})
	r.want("read", "", "ECONNRESET", "is not open")
	r.want("connect", "", "", "")
	r.want("connect", "", "EINVAL", "is open already")
	r.want("write", strings.Repeat("x", 64<<10+1), "ENOBUFS", "64 KiB")
	r.want("write", strings.Repeat("x", 1<<10), "", "")
	r.want("write", "x", "ENOBUFS", "(tcp.bytes)")
	r.want("close", "", "", "")
	r.want("connect", "", "", "")
	r.target = address + "/2"
	for range 997 {
		r.want("connect", "", "ENOBUFS", "(tcp.connections)")
	}
	r.want("connect", "", "ENOBUFS a run may connect 1000 times", "")
}

func TestTimeout(t *testing.T) {
	for verb, body := range map[string]string{"read": "", "tls": "", "write": strings.Repeat("x", 64<<10)} {
		_, address, _ := silent(t)
		r := begin(t, address, drivers.Settings{"timeout": 50 * time.Millisecond, "bytes": "1GiB"})
		got := r.call("connect", "") // on a busy machine, this may be the call that times out
		for got == "" {
			got = r.call(verb, body)
		}
		if !strings.HasPrefix(got, "ETIMEDOUT") || !strings.HasSuffix(got, "(tcp.timeout)") {
			t.Errorf("%s: %s", verb, got)
		}
	}
}

// The end of a run stops a waiting read, names its server, and closes the connection.
func TestEnd(t *testing.T) {
	l, address, _ := silent(t)
	r := begin(t, address, drivers.Settings{})
	r.want("connect", "", "", "")
	r.want("write", "last", "", "")
	if err := r.cancelled("read", ""); !errors.Is(err, capability.ErrLeft) {
		t.Error(err)
	}
	end := abi.End{Cause: abi.Timeout}
	if reusable := r.end(&end); reusable || !strings.Contains(end.Text, address+" (tcp.timeout") {
		t.Errorf("reusable: %t, text: %s", reusable, end.Text)
	}
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(c); err != nil || string(got) != "last" {
		t.Errorf("%q, %v", got, err)
	}
	r = begin(t, address, drivers.Settings{})
	if r.call("connect", "")+r.call("close", "") != "" || !r.end(new(abi.End)) {
		t.Error("an instance that has closed its connection is not reusable")
	}
}

func TestTLS(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	address, roots := server.Listener.Addr().String(), filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(roots, append([]byte("\ufeff"), text...), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		grant       drivers.Settings
		name, fails string
	}{
		{drivers.Settings{"roots": roots}, "", ""},
		{drivers.Settings{"unverified": []string{address}}, "", ""},
		{drivers.Settings{"roots": roots}, "other.test", "ECERT"},
		{drivers.Settings{}, "", "ECERT"},
	} {
		r := begin(t, address, tc.grant)
		r.want("connect", "", "", "")
		if err := r.cancelled("read", ""); !errors.Is(err, capability.ErrLeft) {
			t.Error(err)
		}
		r.want("tls", tc.name, tc.fails, "")
		var reader sync.WaitGroup
		read := r.admit("read", "")
		reader.Go(func() {
			if a, err := r.session.Do(t.Context(), read); strings.HasPrefix(string(a.Body), "HTTP/1.0 404") != (tc.fails == "") {
				t.Errorf("%q, %v", a.Body, err)
			}
		})
		r.want("write", "GET / HTTP/1.0\r\n\r\n", tc.fails, "") // nothing goes out after a failed handshake
		reader.Wait()
	}
}

func TestLoginsAreRedacted(t *testing.T) {
	const hidden, ping = "$8\r\nredacted\r\n", "*1\r\n$4\r\nPING\r\n"
	const auth, hello = "*2\r\n$4\r\nAUTH\r\n", "*7\r\n$5\r\nhello\r\n$1\r\n3\r\n$4\r\nauth\r\n"
	for _, writes := range [][][2]string{ // "": it stays
		{{ping + auth + "$4\r\np\r\nw\r\n" + ping, ping + auth + hidden + ping}, {auth + "$9\r\ncut", auth + hidden}},
		{{hello + "$1\r\nu\r\n$2\r\npw\r\n$7\r\nsetname", hello + hidden + hidden + "$7\r\nsetname"}},
		{{"*3\r\n$3\r\nSET\r\n$4\r\nauth\r\n$1\r\nx\r\n", ""}},
		{{"EHLO a\r\n", ""}, {"AUTH PLAIN AHUAcHc=\r\n", "AUTH redacted\r\n"}, {"MAIL FROM:<a>\r\n", ""}, {"DATA\r\n", ""}},
		{{"auth LOGIN\r\n", "auth redacted\r\n"}, {"dQ==\r\n", "redacted"}, {"cHc=\r\n", "redacted"}},
		{{"A1 LOGIN u \"pw\"\r\n", "A1 LOGIN redacted\r\n"}, {"PASS pw\r\n", "PASS redacted\r\n"}},
		{{"p\x00\x00\x00\x07pw\x00", "redacted"}},
		{{"\x02\x00\x00\x01pw", "redacted"}, {"\x02\x00\x00\x03pw", "redacted"}, {"\x02\x00\x00\x00\x03q", ""},
			{"\x02\x00\x00\x02up", ""}, {"\x03\x00\x00\x00\x11pw", "redacted"}, {"\x00\x00\x00\x00", "redacted"}},
	} {
		r := begin(t, "cache.test:1", drivers.Settings{})
		r.admit("connect", "")
		for _, w := range writes {
			if w[1] == "" {
				w[1] = w[0]
			}
			x := r.admit("write", w[0])
			if got := x.Op.Noted(x.Call); string(got.Body) != w[1] || got.Header != nil || string(x.Body) != w[0] {
				t.Errorf("%q is noted as %q, and sent as %q", w[0], got.Body, x.Body)
			}
		}
	}
}
