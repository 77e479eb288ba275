package web

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(loopbacktest.Confine(m)) }

// guest makes calls in place of the engine. cmd/guesthand/requeststest has real ones.
type guest struct {
	capability.Run
	t               *testing.T
	s               *session
	head            string
	id              uint32
	held            atomic.Int64
	durable, gaveUp bool
}

func (g *guest) Started(*capability.Kind) *sync.Map { return new(sync.Map) }
func (g *guest) Debugs() bool                       { return false }
func (g *guest) Starting() bool                     { return false }
func (g *guest) Header(string) (string, bool)       { return "", false }
func (g *guest) MayStream(*capability.Kind) bool    { return !g.durable }
func (g *guest) GiveUpRecord(string)                { g.gaveUp = true }
func (g *guest) Context() context.Context           { return g.t.Context() }
func (g *guest) Hold(size int) bool                 { return g.held.Add(int64(size)) > 0 }
func (g *guest) Drop(size int)                      { g.held.Add(-int64(size)) }

// withServer runs a test over HTTP/1 and HTTP/2. Afterwards no memory may be held, and no request open.
func withServer(t *testing.T, timeout time.Duration, serve http.HandlerFunc, test func(*testing.T, *guest)) {
	for _, version := range []string{"1", "2"} {
		t.Run(version, func(t *testing.T) {
			server := httptest.NewUnstartedServer(serve)
			server.EnableHTTP2 = version == "2"
			server.StartTLS()
			defer server.Close()
			target, _ := egress.ParseTarget(server.URL)
			roots := x509.NewCertPool()
			roots.AddCert(server.Certificate())
			client := egress.New(egress.Options{Allow: []egress.Target{target}, Roots: roots, Timeout: timeout,
				Private:        []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
				Inject:         map[egress.Target]map[string]string{target: {"Key": "secret"}},
				MaxConnections: 1, MaxRequest: len(piece), MaxUpload: 1 << 40, MaxDownload: 1 << 40})
			defer client.Close()
			g := &guest{t: t, head: "PUT " + server.URL + "\n:options: stream"}
			g.s = &session{kind: Kind, run: g, grant: &Grant{Client: client, Calls: 10}}
			defer func() {
				if g.s.Ends(nil); g.held.Load() != 0 {
					t.Errorf("%d bytes are still held", g.held.Load())
				}
			}()
			test(t, g)
		})
	}
}

var piece = bytes.Repeat([]byte("0123456"), 10_000)

func (g *guest) call(op *capability.Op, target string, body []byte) (capability.Answer, error) {
	g.id++
	x := &capability.Exchange{Call: capability.Call{Target: target, Body: body}, Op: op, ID: g.id,
		Copied: func() {}, Reserve: g.Hold}
	if op == request {
		x.Call, _ = parseRequest(target)
	}
	if err := g.s.Admit(x); err != nil {
		return capability.Answer{}, err
	}
	ctx, cancel := context.WithCancel(g.Context())
	defer cancel()
	return g.s.Do(ctx, x)
}

// upload writes pieces until the host has enough, and returns the head of the request that ends it.
func (g *guest) upload(lines string, pieces int) (end string, err error) {
	begun, err := g.call(beginUpload, g.head+lines, nil)
	for wrote := (capability.Answer{}); err == nil && wrote.Body == nil && pieces > 0; pieces-- {
		wrote, err = g.call(writePiece, string(begun.Body), piece)
	}
	return g.head + " upload=" + string(begun.Body), err
}

func (g *guest) exchange(lines string, pieces int) (a capability.Answer, err error) {
	end, err := g.upload(lines, pieces)
	if err == nil {
		a, err = g.call(request, end, nil)
	}
	for more := a.Header[bodyName] != nil; more; {
		var next capability.Answer
		next, err = g.call(readPiece, a.Header.Get(bodyName), nil)
		a.Body, more = append(a.Body, next.Body...), len(next.Body) > 0
	}
	return a, err
}

const endless = 1 << 30

func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	w.Write(body)
}

func TestBothWays(t *testing.T) {
	withServer(t, 0, echo, func(t *testing.T, g *guest) {
		a, err := g.exchange("", 30)
		if err != nil || !bytes.Equal(a.Body, bytes.Repeat(piece, 30)) || !g.gaveUp || g.s.bodies.count() > 0 {
			t.Errorf("%d bytes, %v; %d bodies are open", len(a.Body), err, g.s.bodies.count())
		}
	})
}

func TestRefusalEndsAnUpload(t *testing.T) {
	read := make(chan struct{}, 1)
	withServer(t, 0, func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Connection"], w.Header()["Content-Length"] = []string{"close"}, []string{"2"}
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, "no")
		if r.ProtoMajor == 1 { // a reset could overtake the response
			w.(http.Flusher).Flush()
			<-read
		}
	}, func(t *testing.T, g *guest) {
		if a, err := g.exchange("", endless); err != nil || a.Status != http.StatusForbidden || string(a.Body) != "no" {
			t.Errorf("%+v, %v", a, err)
		}
		read <- struct{}{}
	})
}

func TestUnfinishedUploadIsNotComplete(t *testing.T) {
	began, ended := make(chan struct{}, 1), make(chan error, 1)
	withServer(t, 0, func(_ http.ResponseWriter, r *http.Request) {
		began <- struct{}{}
		_, err := io.Copy(io.Discard, r.Body)
		ended <- err
	}, func(t *testing.T, g *guest) {
		if _, err := g.upload("", 3); err != nil {
			t.Fatal(err)
		}
		<-began
		if g.s.Ends(nil); <-ended == nil {
			t.Error("the server has got a complete body")
		}
	})
}

func TestFloodWaitsForTheGuest(t *testing.T) {
	withServer(t, 0, func(w http.ResponseWriter, _ *http.Request) {
		for err := error(nil); err == nil; {
			_, err = w.Write(piece)
		}
	}, func(t *testing.T, g *guest) {
		a, err := g.call(request, g.head, nil)
		for n := 0; err == nil && n < 8*usualBuffer; {
			var next capability.Answer
			next, err = g.call(readPiece, a.Header.Get(bodyName), nil)
			n += len(next.Body)
		}
		if err != nil || g.held.Load() != 2*usualBuffer {
			t.Errorf("%d bytes are held, %v", g.held.Load(), err)
		}
	})
}

func TestUnreadBodyFreesItsConnection(t *testing.T) {
	withServer(t, time.Minute, func(w http.ResponseWriter, _ *http.Request) {
		w.Write(make([]byte, 3*usualBuffer))
	}, func(t *testing.T, g *guest) {
		for range 3 {
			if _, err := g.call(request, g.head, nil); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestRedirectOfALibraryGetsNoSecret(t *testing.T) {
	withServer(t, 0, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.Header.Get("Key"))
	}, func(t *testing.T, g *guest) {
		own := strings.Fields(g.head)[1]
		for location, want := range map[string]string{
			"/next": "secret", "https://third.example": "secret", own + "/delete": "", `https://third.example\@x`: "",
		} {
			g.s.leads = nil
			g.s.Answered(&capability.Exchange{Op: request, Call: capability.Call{Target: "https://other.example",
				Answer: &capability.Answer{Status: http.StatusFound, Header: http.Header{"Location": {location}}}}})
			if a, err := g.call(request, g.head+" manual", nil); err != nil || string(a.Body) != want {
				t.Errorf("after %s: %q, %v", location, a.Body, err)
			}
		}
	})
}

func TestTimeoutCoversBodies(t *testing.T) {
	withServer(t, 50*time.Millisecond, func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	}, func(t *testing.T, g *guest) {
		for _, pieces := range []int{0, endless} {
			if _, err := g.exchange("", pieces); !errors.Is(err, capability.ErrTimedOut) {
				t.Errorf("%d pieces: %v", pieces, err)
			}
		}
	})
}

func TestWrongBodies(t *testing.T) {
	withServer(t, 0, echo, func(t *testing.T, g *guest) {
		for _, lines := range []string{"Content-Length: 9", "Content-Length: 999999", "Content-Length: x", ":options: x"} {
			if _, err := g.exchange("\n"+lines, 2); !errors.Is(err, capability.ErrMalformed) {
				t.Errorf("%s: %v", lines, err)
			}
		}
		if _, err := g.call(readPiece, "99", nil); !errors.Is(err, errNoBody) {
			t.Errorf("an unknown number: %v", err)
		}
		g.durable, g.s.durable = true, true
		if _, err := g.exchange("", 2); err == nil || !strings.Contains(err.Error(), "(http.request); a durable") {
			t.Errorf("durable: %v", err)
		}
	})
}
