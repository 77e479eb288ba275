package featuretest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// Client calls the API of a host with one token.
type Client struct {
	t     *testing.T
	http  *http.Client
	token string
}

// As returns a client with the token that the configuration gives as "env:NAME".
func (c Client) As(name string) Client {
	c.token = Env(name)
	return c
}

// Call sends a request such as "POST /v1/cohorts". A body of the type string, []byte or io.Reader is sent as it is, and any other as JSON.
// headers are names and values in turn.
func (c Client) Call(request string, body any, headers ...string) Answer {
	c.t.Helper()
	var content io.Reader = http.NoBody
	switch body := body.(type) {
	case nil:
	case string:
		content = strings.NewReader(body)
	case []byte:
		content = bytes.NewReader(body)
	case io.Reader:
		content = body
	default:
		content = bytes.NewReader(checktest.Must(json.Marshal(body))(c.t))
	}
	method, path, _ := strings.Cut(request, " ")
	r := checktest.Must(http.NewRequestWithContext(c.t.Context(), method, "http://127.0.0.1"+path, content))(c.t)
	r.Header.Set("Authorization", "Bearer "+c.token)
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	got, err := c.http.Do(r)
	checktest.OK(c.t, request, err)
	text, err := io.ReadAll(got.Body)
	checktest.OK(c.t, request, errors.Join(err, got.Body.Close()))
	return Answer{Status: got.StatusCode, Header: got.Header, Body: string(text), t: c.t, request: request}
}

// Answer is what the API has answered.
type Answer struct {
	Status int
	Header http.Header
	Body   string

	t       *testing.T
	request string
}

// OK ends the test unless the request has succeeded.
func (a Answer) OK() {
	a.t.Helper()
	if a.Status/100 != 2 {
		a.t.Fatalf("%s = %d %s, want a success", a.request, a.Status, a.Body)
	}
}

// Refused checks the status, and that the body contains a text.
func (a Answer) Refused(status int, text string) {
	a.t.Helper()
	if a.Status != status || !strings.Contains(a.Body, text) {
		a.t.Errorf("%s = %d %s, want %d with %q", a.request, a.Status, a.Body, status, text)
	}
}

// Read returns the JSON of a successful answer.
func Read[T any](a Answer) (value T) {
	a.t.Helper()
	a.OK()
	checktest.OK(a.t, "reading the answer of "+a.request, json.Unmarshal([]byte(a.Body), &value))
	return value
}

// pipes is a net.Listener without a socket, because a goroutine that waits for a socket stops the clock of a bubble.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Listen returns a listener that works in a bubble, and a client whose requests all arrive there.
func Listen() (net.Listener, *http.Client) {
	p := newPipes()
	return p, p.client()
}

func newPipes() *pipes { return &pipes{conns: make(chan net.Conn), closed: make(chan struct{})} }

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7070} }

func (p *pipes) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) client() *http.Client {
	dial := func(context.Context, string, string) (net.Conn, error) {
		own, served := net.Pipe()
		select {
		case p.conns <- served:
			return patient{own}, nil
		case <-p.closed:
			return nil, net.ErrClosed
		}
	}
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}

// patient is the client's end of a pipe. A server may refuse a request and close its end before it has read the body. A socket's
// buffer takes the rest then, so that the client gets the answer instead of an error.
type patient struct{ net.Conn }

func (c patient) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if errors.Is(err, io.ErrClosedPipe) {
		return len(p), nil
	}
	return n, err
}
