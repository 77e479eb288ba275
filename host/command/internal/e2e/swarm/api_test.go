package swarm_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

// answer is what a host has answered.
type answer struct {
	status int
	body   string
	// repeated is true if an earlier try has failed, which may have taken effect.
	repeated bool

	w       *world
	request string
}

func (a answer) ok() bool { return a.status/100 == 2 }

// or ends the seed unless the request has succeeded or has one of these statuses. It reports whether it has succeeded.
func (a answer) or(statuses ...int) bool {
	a.w.t.Helper()
	if !a.ok() && !slices.Contains(statuses, a.status) {
		a.w.t.Fatalf("%s = %d %s", a.request, a.status, a.body)
	}
	return a.ok()
}

// must ends the seed unless the request has succeeded.
func (a answer) must() {
	a.w.t.Helper()
	a.or()
}

func read[T any](a answer) (value T) {
	a.w.t.Helper()
	a.must()
	checktest.OK(a.w.t, "reading the answer of "+a.request, json.Unmarshal([]byte(a.body), &value))
	return value
}

type list[T any] struct {
	Items           []T
	Silent, Missing []string
}

// object is a JSON object in a request.
type object = map[string]any

// form is the body of a deploy: names and contents in turn.
type form []string

// call sends a request such as "POST /v1/cohorts" to some host. As the manual asks, it repeats the request after a failure of the host,
// but such a failure needs a fault that explains it. A body that is neither a string nor a form is sent as JSON.
func (w *world) call(request string, body any, headers ...string) answer {
	w.t.Helper()
	content, contentType := w.encode(body)
	a := answer{w: w, request: request}
	w.until(request+" is answered", func() bool {
		p := w.anyHost().process
		var err error
		a.status, a.body, err = p.ask(request, content, append(headers, "Content-Type", contentType))
		if err != nil || p.isCut() {
			a.status, a.body = http.StatusBadGateway, errors.Join(err, errLink).Error()
		}
		if !strings.HasPrefix(request, "GET ") || a.status >= 500 {
			w.note("%s: %s = %d %.200s", p.name, request, a.status, strings.TrimSpace(a.body))
		}
		if a.status < 500 {
			return true
		}
		if !w.troubled() {
			w.t.Fatalf("without a fault, %s = %d %s", request, a.status, a.body)
		}
		a.repeated = true
		return false
	})
	return a
}

// troubled reports whether a host is killed, or has lately lost calls of the broker.
func (w *world) troubled() bool {
	return slices.ContainsFunc(w.hosts, func(m *machine) bool { return m.process != nil && m.troubled(time.Now()) })
}

func (p *process) ask(request string, content []byte, headers []string) (status int, body string, err error) {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(p.w.t.Context(), method, "http://127.0.0.1"+path, bytes.NewReader(content))
	if err != nil {
		return 0, "", err
	}
	r.Header.Set("Authorization", "Bearer "+featuretest.Env("ADMIN"))
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	got, err := p.client.Do(r)
	if err != nil {
		return 0, "", err
	}
	text, err := io.ReadAll(got.Body)
	return got.StatusCode, string(text), errors.Join(err, got.Body.Close())
}

func (w *world) encode(body any) (content []byte, contentType string) {
	switch body := body.(type) {
	case nil:
		return nil, "text/plain"
	case string:
		return []byte(body), "text/plain"
	case form:
		var text bytes.Buffer
		writer := multipart.NewWriter(&text)
		for part := range slices.Chunk(body, 2) {
			checktest.OK(w.t, "writing a form", writer.WriteField(part[0], part[1]))
		}
		checktest.OK(w.t, "closing a form", writer.Close())
		return text.Bytes(), writer.FormDataContentType()
	}
	return checktest.Must(json.Marshal(body))(w.t), "application/json"
}
