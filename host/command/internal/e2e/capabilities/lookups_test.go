package capabilities_test

import "testing"

const lookupHandlers = `
[handlers.web]
http = { allow = ["http://localhost:%[1]s", "*.example"], allow_private = ["127.0.0.1/32"] }
[handlers.both]
http = { allow = ["http://localhost:%[1]s", "http://127.0.0.1:%[1]s"], allow_private = ["127.0.0.1/32"] }
[handlers.socket]
tcp = { allow = ["localhost:%[1]s"], allow_private = ["127.0.0.1"] }
`

func (o ordinary) lookups(t *testing.T) {
	o.expect(t, "web", "lookup localhost", `^127\.0\.0\.1$`)
	o.expect(t, "web", "lookup absent.example", "ENOTFOUND|not known|no such host")
	o.expect(t, "web", "lookup other.test", "other.test is not in tcp.allow")

	o.expect(t, "web", "get localhost "+o.port, "^asked for localhost:")
	o.expect(t, "both", "get localhost "+o.port, "^asked for localhost:")
	o.expect(t, "socket", "connect localhost "+o.port, "asked for raw$")

	// An earlier message's lookup grants nothing.
	o.expect(t, "web", "get 127.0.0.1 "+o.port, "is not in http.allow")
	o.expect(t, "socket", "connect 127.0.0.1 "+o.port, `(tcp|http)\.allow`)

	switch o.source {
	case "handler.js":
		o.expect(t, "web", "guarded localhost "+o.port, "localhost is blocked")
		o.expect(t, "socket", "filtered net "+o.port+" 127.0.0.1", "127.0.0.1 is blocked")
		o.expect(t, "socket", "filtered tls "+o.port+" 127.0.0.1", "127.0.0.1 is blocked")
		o.expect(t, "socket", "filtered net "+o.port+" none", "asked for raw$")
		for _, way := range []string{"agent-listener", "agent-net"} {
			o.expect(t, "web", "filtered "+way+" "+o.port+" 127.0.0.1", "127.0.0.1 is blocked")
			o.expect(t, "web", "filtered "+way+" "+o.port+" none", "asked for localhost")
		}
	case "main.go":
		o.expect(t, "web", "traced http://localhost:"+o.port, "from 127.0.0.1:"+o.port)
		o.expect(t, "web", "dial localhost:"+o.port, "localhost is not in tcp.allow")
	}
}
