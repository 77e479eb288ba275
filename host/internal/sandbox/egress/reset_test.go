package egress_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"golang.org/x/net/http2"
)

// resetter speaks just enough HTTP/2 to reset its first requests. It answers the others with their own body.
type resetter struct {
	code   http2.ErrCode
	resets int64
	seen   atomic.Int64
}

// serve returns when the connection breaks.
func (r *resetter) serve(_ *http.Server, conn *tls.Conn, _ http.Handler) {
	frames := http2.NewFramer(conn, conn)
	_, err := io.ReadFull(conn, make([]byte, len(http2.ClientPreface)))
	err = errors.Join(err, frames.WriteSettings())
	var body []byte
	for err == nil {
		var f http2.Frame
		if f, err = frames.ReadFrame(); err != nil {
			return
		}
		if data, ok := f.(*http2.DataFrame); ok {
			body = append(body, data.Data()...)
		}
		if last, ok := f.(interface{ StreamEnded() bool }); !ok || !last.StreamEnded() {
			continue
		}
		if id := f.Header().StreamID; r.seen.Add(1) <= r.resets {
			err = frames.WriteRSTStream(id, r.code)
		} else {
			const status200 = 0x88
			err = errors.Join(frames.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: []byte{status200}, EndHeaders: true}),
				frames.WriteData(id, true, body))
		}
		body = nil
	}
}

func TestStreamThatTheServerResets(t *testing.T) {
	const ofHost = "the host's key"
	key := http.Header{"Idempotency-Key": {"k"}}
	for name, c := range map[string]struct {
		request      egress.Request
		code         http2.ErrCode
		resets, sent int64
	}{
		"GET":             {egress.Request{Method: "GET"}, http2.ErrCodeProtocol, 2, 3},
		"without an end":  {egress.Request{Method: "GET"}, http2.ErrCodeProtocol, 99, 3},
		"another code":    {egress.Request{Method: "GET"}, http2.ErrCodeInternal, 1, 1},
		"POST":            {egress.Request{Method: "POST", Body: []byte("tea")}, http2.ErrCodeProtocol, 1, 1},
		"POST with a key": {egress.Request{Method: "POST", Header: key, Body: []byte("tea")}, http2.ErrCodeProtocol, 1, 2},
		ofHost:            {egress.Request{Method: "POST", Header: key.Clone(), Body: []byte("tea")}, http2.ErrCodeProtocol, 1, 1},
		"upload with a key": {egress.Request{Method: "POST", Header: key, Upload: io.NopCloser(strings.NewReader("tea")), Length: 3},
			http2.ErrCodeProtocol, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := &resetter{code: c.code, resets: c.resets}
			s := httptest.NewUnstartedServer(nil)
			s.EnableHTTP2 = true
			s.Config.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){"h2": r.serve}
			s.StartTLS()
			defer s.Close()
			o := egress.Options{Allow: targets(t, s.URL), Private: prefixes("127.0.0.1/32"), Roots: x509.NewCertPool()}
			o.Roots.AddCert(s.Certificate())
			client := egress.New(o)
			defer client.Close()
			c.request.URL = s.URL
			ctx := t.Context()
			if name == ofHost {
				ctx = egress.WithHostsKey(ctx)
			}
			res, err := client.Do(ctx, c.request)
			if n := r.seen.Load(); n != c.sent {
				t.Errorf("sent %d times, want %d", n, c.sent)
			}
			if c.sent <= c.resets {
				if !errors.Is(err, egress.ErrUnavailable) || !strings.Contains(err.Error(), c.code.String()) {
					t.Errorf("got %v, want the reset", err)
				}
			} else if err != nil || string(res.Body) != string(c.request.Body) {
				t.Errorf("got %+v, %v", res, err)
			}
		})
	}
}
