package web

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

var imports = []capability.Import{
	{Name: "http_send", Params: 4, Func: capability.Method((*session).httpSend)},
	{Name: "http_start", Params: 4, Func: capability.Method((*session).httpStart)},
	{Name: "http_wait", Params: 1, Func: capability.Method((*session).httpWait)},
	{Name: "http_header_read", Params: 4, Func: capability.Method((*session).httpHeaderRead)},
	{Name: "http_body_size", Func: capability.Method((*session).httpBodySize)},
	{Name: "http_body_read", Params: 3, Func: capability.Method((*session).httpBodyRead)},
}

// refused reports whether the guest may not read responses.
func (s *session) refused() bool { return s.run.Starting() || s.grant == nil }

// response returns the latest response, or nil.
func (s *session) response() *capability.Answer {
	if s.latest == nil {
		return nil
	}
	return s.latest.Answer
}

// drop forgets the latest response.
func (s *session) drop() {
	s.run.Release(s.latest)
	s.latest = nil
}

// keep makes an exchange the latest one. It returns the status, or the error's code.
func (s *session) keep(x *capability.Exchange) int32 {
	s.latest = x
	if x.Err != nil {
		return s.kind.Known(x.Err).Code
	}
	return int32(x.Answer.Status)
}

// httpSend makes a request and keeps the response for the functions below.
func (s *session) httpSend(params []uint64) int32 {
	s.drop()
	c, ok := s.readRequest(params)
	if !ok {
		return abi.ErrMalformed
	}
	return s.keep(s.run.Do(s.kind, request, c))
}

// httpStart begins a request and returns its id.
func (s *session) httpStart(params []uint64) int32 {
	c, ok := s.readRequest(params)
	if !ok {
		return abi.ErrMalformed
	}
	id, err := s.run.Start(s.kind, request, c)
	if err != nil {
		return s.kind.Known(err).Code
	}
	return int32(id)
}

// httpWait waits for the response to a request, and keeps it as http_send does.
func (s *session) httpWait(params []uint64) int32 {
	x := s.run.Wait(s.kind, uint32(params[0]), s.latest)
	switch {
	case x != nil:
		return s.keep(x)
	case s.refused():
		return abi.ErrNotGranted
	}
	return abi.ErrAbsent
}

// readRequest reads the parameters of http_send and http_start. A request that will be refused anyway need not be valid.
func (s *session) readRequest(params []uint64) (c capability.Call, ok bool) {
	head, body := s.run.Memory(params[0], params[1]), s.run.Memory(params[2], params[3])
	s.run.Charge(capability.MaxHead) // reading a head takes much longer than copying it
	c, ok = parseRequest(string(head[:min(len(head), capability.MaxHead)]))
	c.Body = body
	return c, ok && len(head) <= capability.MaxHead || s.refused()
}

const maxMethod = 32

// parseRequest reads `METHOD URL` and the `Name: value` lines after it. The HTTP client checks whether they are
// valid.
func parseRequest(head string) (r capability.Call, ok bool) {
	first, rest, _ := strings.Cut(head, "\n")
	r.Name, r.Target, ok = strings.Cut(strings.TrimSuffix(first, "\r"), " ")
	r.Header = http.Header{}
	if !ok || r.Name == "" || len(r.Name) > maxMethod {
		return r, false
	}
	for line := range strings.Lines(rest) {
		line = strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r")
		if line == "" {
			continue
		}
		if words, ok := strings.CutPrefix(line, optionsName+":"); ok {
			r.Header[optionsName] = append(r.Header[optionsName], words)
			continue
		}
		name, value, found := strings.Cut(line, ":")
		if !found {
			return r, false
		}
		r.Header.Add(name, strings.Trim(value, " \t"))
	}
	return r, true
}

func (s *session) httpHeaderRead(params []uint64) int32 {
	name, dst := s.run.Memory(params[0], params[1]), s.run.Memory(params[2], params[3])
	if s.refused() {
		return abi.ErrNotGranted
	}
	value, ok := "", false
	switch a := s.response(); {
	case string(name) == errorName && s.latest != nil && s.latest.Err != nil:
		value, ok = systemCode(s.latest.Err)
	case string(name) == causeName && s.latest != nil && s.latest.Err != nil:
		value, ok = nodeCode(s.latest.Err)
	case a == nil || len(name) > capability.MaxHead:
	case len(name) == 0:
		value, ok = headerLines(s.latest), true
	default:
		value, ok = headerValue(a.Header, string(name))
	}
	s.run.Charge(len(name) + len(dst) + len(value)) // the whole value is built, even if dst is empty
	if !ok {
		return abi.ErrAbsent
	}
	copy(dst, value)
	return int32(len(value))
}

// headerValue returns a header's value. Several values are joined by commas, as HTTP allows, except for
// cookies: they may contain commas, so they are joined by line breaks.
func headerValue(h http.Header, name string) (string, bool) {
	values := h.Values(name)
	between := ", "
	if strings.EqualFold(name, "Set-Cookie") {
		between = "\n"
	}
	return strings.Join(values, between), len(values) > 0
}

func (s *session) httpBodySize(_ []uint64) int32 {
	switch {
	case s.refused():
		return abi.ErrNotGranted
	case s.response() != nil:
		return int32(len(s.response().Body))
	}
	return 0
}

func (s *session) httpBodyRead(params []uint64) int32 {
	dst := s.run.Memory(params[0], params[1])
	if s.refused() {
		return abi.ErrNotGranted
	}
	n := 0
	if a := s.response(); a != nil {
		n = copy(dst, a.Body[min(uint64(len(a.Body)), uint64(uint32(params[2]))):])
	}
	s.run.Charge(n)
	return int32(n)
}

// ExtismRequest makes the request that an Extism plug-in describes in JSON.
func ExtismRequest(r capability.Run, head, body []byte) (*capability.Answer, error) {
	s := r.Session(Kind).(*session)
	s.drop()
	if len(head) > capability.MaxHead {
		return nil, fmt.Errorf("%w: the request takes over %s", capability.ErrTooLarge, bytesize.Text(capability.MaxHead))
	}
	var in struct {
		URL, Method string
		Headers     map[string]string
	}
	if err := json.Unmarshal(head, &in); err != nil {
		return nil, fmt.Errorf("%w: %w", capability.ErrMalformed, err)
	}
	c := capability.Call{Name: strings.ToUpper(in.Method), Target: in.URL, Header: http.Header{}, Body: body}
	c.Name = cmp.Or(c.Name, http.MethodGet)
	for name, value := range in.Headers {
		c.Header.Set(name, value)
	}
	if c.Header[optionsName] != nil {
		return nil, fmt.Errorf("%w: %q is not a header name", capability.ErrMalformed, optionsName)
	}
	x := r.Do(s.kind, request, c)
	s.keep(x)
	return x.Answer, x.Err
}

// ExtismHeaders returns the headers of the latest response as a JSON object, or nil. Names are in lower case; several
// values are joined by commas.
func ExtismHeaders(r capability.Run) ([]byte, error) {
	a := r.Session(Kind).(*session).response()
	if a == nil {
		return nil, nil
	}
	headers := map[string]string{}
	for name, values := range ofServer(a.Header) {
		headers[strings.ToLower(name)] = strings.Join(values, ",")
	}
	return json.Marshal(headers)
}
