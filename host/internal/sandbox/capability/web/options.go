package web

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// Names that begin with a colon are between the guest and the host. No header of a message or a server can have one.
const (
	optionsName  = ":options"
	locationName = ":location" // where redirects have led
	urlName      = ":url"      // what the request has asked for
	reasonName   = ":reason"
	peerName     = ":peer"
	bodyName     = ":body"  // the number of a body that goes on
	errorName    = ":error" // guests take any value to mean that the request was never sent
	causeName    = ":cause"
)

// options say how a request is made. Records and journals do not have them, so a call stays the same when its module
// is built with a newer SDK.
type options struct {
	style       egress.Style
	noRedirects bool
	peer        bool
	redirected  bool   // see leads
	stream      bool   // the guest can read the response in pieces
	early       bool   // the guest wants the status before the body, also if the body then fails
	timed       bool   // it measures the time until then
	accept      string // the Accept-Encoding of a raw request
	upload      *upload
	// run is nil unless bodies may stream. They outlast the call that began them.
	run context.Context
}

// takeOptions removes the line of options from a request's header.
func (s *session) takeOptions(c *capability.Call) (*options, error) {
	o, h := new(options), c.Header
	for word := range strings.FieldsSeq(strings.Join(h[optionsName], " ")) {
		name, number, _ := strings.Cut(word, "=")
		switch name {
		case "raw":
			o.style = egress.Raw
		case "web":
			o.style = egress.Web
		case "manual":
			o.noRedirects = true
		case "peer":
			o.peer = true
		case "stream":
			o.stream = true
		case "early":
			o.early = true
		case "timed":
			o.timed = true
		case "upload":
			if o.upload, _ = s.bodies.find(number).(*upload); o.upload == nil {
				return nil, errNoBody
			}
		default:
			return nil, fmt.Errorf("%w: this host has no option %.20q; a newer one may", capability.ErrMalformed, word)
		}
	}
	delete(h, optionsName)
	o.redirected = o.noRedirects && s.leads.has(c.Target)
	if o.style == egress.Raw {
		o.accept = strings.Join(h["Accept-Encoding"], ", ")
		h.Del("Accept-Encoding")
		if s.taped && strings.Contains(o.accept, ",") { // the library takes any, and only plain text can be redacted
			o.accept = ""
		}
	}
	if _, streams := s.grant.Client.(streamer); streams && s.run.MayStream(s.kind) {
		o.run = s.run.Context()
	}
	return o, nil
}

// request returns a call for the client, which then owns its header.
func (o *options) request(c *capability.Call) egress.Request {
	if o.accept != "" {
		c.Header.Set("Accept-Encoding", o.accept)
	}
	r := egress.Request{Method: c.Name, URL: c.Target, Header: c.Header, Body: c.Body,
		Style: o.style, NoRedirects: o.noRedirects, Redirected: o.redirected, Peer: o.peer}
	if o.early {
		r.Ahead = -1
	}
	return r
}

// answerOf returns a response as records and journals have it.
func answerOf(r *egress.Response) capability.Answer {
	if r.Location != "" {
		r.Header[locationName] = []string{r.Location}
	}
	if r.Reason != "" {
		r.Header[reasonName] = []string{r.Reason}
	}
	if r.Peer != "" {
		r.Header[peerName] = []string{r.Peer}
	}
	return capability.Answer{Status: r.Status, Header: r.Header, Body: r.Body}
}

// headerLines returns all headers of a response. Only a guest that has sent options expects the host's own lines.
func headerLines(x *capability.Exchange) string {
	h := x.Answer.Header
	o, ok := x.Own.(*options)
	if !ok {
		return capability.HeaderLines(ofServer(h))
	}
	lines := capability.HeaderLines(h)
	if o.style != egress.Plain && h[reasonName] == nil {
		lines += reasonName + ": " + http.StatusText(x.Answer.Status) + "\n"
	}
	if o.style == egress.Web {
		lines += urlName + ": " + o.style.URL(x.Target) + "\n"
	}
	return lines
}

// ofServer returns the headers that the server has sent.
func ofServer(h http.Header) http.Header {
	if h[locationName] != nil || h[reasonName] != nil || h[peerName] != nil {
		h = h.Clone()
		delete(h, peerName)
		delete(h, locationName)
		delete(h, reasonName)
	}
	return h
}

// systemCode returns the name that libraries know for a failed connection. It reads the error's text, because records
// and journals keep nothing else. The package syserr has made that text the same on every system.
func systemCode(err error) (code string, ok bool) {
	switch {
	case strings.HasSuffix(err.Error(), "connection refused"):
		return "ECONNREFUSED", true
	case strings.HasSuffix(err.Error(), "no such host"):
		return "ENOTFOUND", true
	}
	return "", false
}

// nodeCodes has parts of errors' texts, and Node's code for each. The first match counts.
var nodeCodes = []struct{ text, code string }{
	{"x509: certificate is valid for", "ERR_TLS_CERT_ALTNAME_INVALID"},
	{"x509: certificate is not valid for any names", "ERR_TLS_CERT_ALTNAME_INVALID"},
	{"x509: cannot validate certificate for", "ERR_TLS_CERT_ALTNAME_INVALID"},
	{"x509: certificate has expired", "CERT_HAS_EXPIRED"},
	{"unknown authority; it is self-signed", "DEPTH_ZERO_SELF_SIGNED_CERT"},
	{"x509: ", "UNABLE_TO_VERIFY_LEAF_SIGNATURE"},
	{"does not look like a TLS handshake", "ERR_SSL_WRONG_VERSION_NUMBER"},
	{"HTTP response to HTTPS client", "ERR_SSL_WRONG_VERSION_NUMBER"},
	{"tls: ", "EPROTO"},
	{"connection reset by peer", "ECONNRESET"},
	{"broken pipe", "EPIPE"},
	{"no route to host", "EHOSTUNREACH"},
	{"network is unreachable", "ENETUNREACH"},
	{"malformed HTTP", "HPE_INVALID_CONSTANT"},
	{": lookup ", "EAI_AGAIN"},
	{"i/o timeout", "ETIMEDOUT"},
}

// nodeCode is systemCode for more errors, after some of which the server may have got the request.
func nodeCode(err error) (code string, ok bool) {
	if code, ok = systemCode(err); ok {
		return code, true
	}
	for _, c := range nodeCodes {
		if strings.Contains(err.Error(), c.text) {
			return c.code, true
		}
	}
	return "", false
}
