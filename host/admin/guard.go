package admin

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/host/internal/features/webhooks"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// The reasons for refusing a request, which are also labels in the metrics.
const (
	refusedToken  = "token"
	refusedRole   = "role"
	refusedHost   = "host"
	refusedOrigin = "origin"
	refusedSite   = "site"
)

const behindProxy = "if a proxy sends it, add the name to hosts under [admin] in the configuration"

// guard refuses requests from strangers and from pages of other sites. On loopback no token is needed, so a
// page of another site could use the API through the browser. Therefore Host must be loopback or a configured
// name, and Origin, if there is one, must be this host.
func (s *Server) guard(addr net.Addr, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		authorized := callerOf(r).Has(api.AnyRole)
		if !authorized {
			w.Header().Set("Connection", "close") // strangers cannot keep connections open
		}
		// The dashboard contains no data, and asks for the token itself.
		probe := r.URL.Path == "/healthz" || r.URL.Path == "/readyz" || r.URL.Path == "/"
		switch {
		case !authorized && !probe:
			w.Header().Set("WWW-Authenticate", "Bearer")
			s.refuse(w, r, http.StatusUnauthorized, refusedToken,
				errors.New("the token is missing or wrong; send the header Authorization: Bearer TOKEN"))
		case isLoopback(addr.String()) && !isLoopback(r.Host) && !s.named(r.Host):
			s.refuse(w, r, http.StatusForbidden, refusedHost, fmt.Errorf("host %.100q is not this machine; %s", r.Host, behindProxy))
		case !s.ownOrigin(r):
			s.refuse(w, r, http.StatusForbidden, refusedOrigin,
				fmt.Errorf("origin %.100q is not this host; %s", r.Header.Get("Origin"), behindProxy))
		case fromElsewhere(r):
			s.refuse(w, r, http.StatusForbidden, refusedSite, errors.New("a page of another site sent this request"))
		default:
			defer s.bodies.limit(w, r)()
			defer work(w, r, authorized)()
			next.ServeHTTP(w, r)
		}
	})
}

// withWebhooks serves the webhooks, and leaves all other requests to next. The signature of a webhook takes the place of all that
// guard checks, so a proxy may send any Host.
func (s *Server) withWebhooks(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, below := strings.CutPrefix(r.URL.EscapedPath(), webhooks.Path)
		name = strings.TrimSuffix(name, "/")
		if !below || r.Method != http.MethodPost && !reads(r) || name == "" || strings.ContainsAny(name, "/.") {
			next.ServeHTTP(w, r)
			return
		}
		r.URL.Path, r.URL.RawPath = strings.TrimSuffix(r.URL.Path, "/"), strings.TrimSuffix(r.URL.RawPath, "/")
		defer s.hooks.limit(w, r)()
		defer work(w, r, false)()
		s.mux.ServeHTTP(w, r)
	})
}

func reads(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// onlyProbes answers a load balancer on the listener for webhooks. No token counts there, so no answer has reasons.
func (s *Server) onlyProbes(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close")
	if !reads(r) || r.URL.Path != "/healthz" && r.URL.Path != "/readyz" {
		s.fail(w, http.StatusNotFound, errors.New("this address offers only POST /webhooks/NAME, and GET /healthz and /readyz"))
		return
	}
	defer work(w, r, false)()
	r = r.WithContext(api.WithCaller(r.Context(), api.Caller{}))
	if r.URL.Path == "/readyz" {
		s.readyForWebhooks(w, r)
		return
	}
	s.mux.ServeHTTP(w, r)
}

// refuse answers, counts and logs a refused request. It does not log missing tokens, because the client sees
// the error, and scanners would fill the log.
func (s *Server) refuse(w http.ResponseWriter, r *http.Request, status int, reason string, err error) {
	s.host.Refused(reason)
	if reason != refusedToken {
		s.refusals.Do(func() {
			s.log.Warn("refused a request; more of them within a minute are only counted",
				"error", err, "method", r.Method, "path", fmt.Sprintf("%.100s", r.URL.Path), "client", r.RemoteAddr)
		})
	}
	w.Header().Set("Connection", "close")
	s.fail(w, status, err)
}

// newRefusals allows one log line a minute.
func newRefusals() *rate.Sometimes { return &rate.Sometimes{First: 1, Interval: refusalsEvery} }

// named reports whether the configuration lists this Host header, which a proxy sends.
func (s *Server) named(host string) bool {
	name := host
	if bare, _, err := net.SplitHostPort(host); err == nil {
		name = bare
	}
	return slices.ContainsFunc(s.config.Hosts, func(h string) bool { return strings.EqualFold(h, name) })
}

func isLoopback(hostport string) bool {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = hostport
	}
	host = strings.Trim(host, "[]")
	addr, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || (err == nil && addr.IsLoopback())
}

// ownOrigin reports whether a request comes from the host's own page, or from no page. A proxy may have put
// another Host than the browser's into the request, but the configuration has that name.
func (s *Server) ownOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return true
	}
	u, err := url.Parse(origin)
	return err == nil && (u.Host == r.Host || s.named(u.Host))
}

// fromElsewhere reports whether a page of another site caused the request. For images and frames, browsers send
// no Origin, but they do send Sec-Fetch-Site. Links to the dashboard are allowed.
func fromElsewhere(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	link := r.URL.Path == "/" && r.Header.Get("Sec-Fetch-Mode") == "navigate"
	return (site == "cross-site" || site == "same-site") && !link
}
