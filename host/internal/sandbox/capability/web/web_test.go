package web

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

type logged struct {
	guest
	lines []string
}

func (l *logged) Log(_ slog.Level, text string, _ ...slog.Attr) { l.lines = append(l.lines, text) }

func TestDurableRunWarnsOnceOfAStream(t *testing.T) {
	for _, tc := range []struct {
		durable  bool
		kind     string
		warnings int
	}{{true, "Text/Event-Stream; charset=utf-8", 1}, {true, "application/json", 0}, {false, "text/event-stream", 0}} {
		run := new(logged)
		s := &session{kind: Kind, run: run, durable: tc.durable}
		for range 2 {
			answer := &capability.Answer{Status: http.StatusOK, Header: http.Header{"Content-Type": {tc.kind}}}
			s.Answered(&capability.Exchange{Op: request, Call: capability.Call{Name: "POST", Target: "https://a.example", Answer: answer}})
		}
		if got := strings.Count(strings.Join(run.lines, "\n"), "only as a whole"); got != tc.warnings {
			t.Errorf("%+v: the log has %q", tc, run.lines)
		}
	}
}

// The server takes a request, and then loses the reused connection.
func TestKeyOfADurableRunAllowsNoRepeat(t *testing.T) {
	for lines, want := range map[string][]string{
		"":                         {"host"},
		"\n:options: web stream":   {"host"},
		"\nIdempotency-Key: ":      {"host"},
		"\nidempotency-key: guest": {"guest", "guest"},
	} {
		keys := make(chan string, 4)
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				keys <- r.Header.Get(keyHeader)
				panic(http.ErrAbortHandler)
			}
		}))
		target, _ := egress.ParseTarget(server.URL)
		client := egress.New(egress.Options{Allow: []egress.Target{target}, Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
		g := &guest{t: t, durable: true}
		g.s = &session{kind: Kind, run: g, durable: true, grant: &Grant{Client: client, Calls: 2}}
		if _, err := g.call(request, "GET "+server.URL, nil); err != nil {
			t.Fatal(err)
		}
		x := &capability.Exchange{Op: request, Key: "host"}
		x.Call, _ = parseRequest("POST " + server.URL + lines)
		if err := g.s.Admit(x); err != nil {
			t.Fatal(err)
		}
		_, err := g.s.Do(t.Context(), x)
		client.Close()
		server.Close()
		close(keys)
		var got []string
		for key := range keys {
			got = append(got, key)
		}
		if !errors.Is(err, capability.ErrUnavailable) || !slices.Equal(got, want) {
			t.Errorf("with %q, Do() = %v after requests with the keys %q, want a failure after %q", lines, err, got, want)
		}
	}
}
