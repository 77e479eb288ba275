package config

import (
	"net/url"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// Trace is [trace]: where spans are sent.
type Trace struct {
	Endpoint string  // the URL of a collector that accepts OTLP over HTTP; "" switches tracing off
	Sample   float64 // the share of messages to trace, 0 to 1, if the sender did not decide
	Headers  Secrets // sent with each request to the collector
}

// headerName matches every name that HTTP allows. The operator may set headers that handlers may not, such as
// Proxy-Authorization.
var headerName = lazy.Regexp("^[!#$%&'*+.^_`|~0-9A-Za-z-]+$")

func readTrace(n Node, t *Trace) {
	given := n.Table(Fields{
		"endpoint": endpoint(&t.Endpoint),
		"sample":   Number(&t.Sample, 0, 1, "from 0 to 1, such as 0.1"),
		"headers":  texts((*map[string]string)(&t.Headers), secret),
	})
	for name := range t.Headers {
		if !headerName.MatchString(name) {
			n.Key("headers").Fail("%q is not a header name", name)
		}
	}
	if given["headers"] && !given["endpoint"] {
		n.Key("headers").Warn("has no effect without endpoint")
	}
}

// endpoint reads an http or https URL without a password.
func endpoint(p *string) Setter {
	const example = "http://127.0.0.1:4318"
	return func(n Node) {
		s, ok := n.text(example)
		if !ok {
			return
		}
		u, err := url.Parse(s)
		if err != nil || u.Host == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
			n.Fail("is not a URL of a collector; write one such as %s, and credentials under headers", example)
			return
		}
		*p = s
	}
}
