package egress_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// proxy leads every tunnel to one site on loopback, whatever it is asked for.
type proxy struct {
	*httptest.Server
	asked atomic.Value // the address of the latest CONNECT
}

func newProxy(t *testing.T, encrypted bool, to *site) *proxy {
	p := new(proxy)
	p.asked.Store("")
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.asked.Store(r.RequestURI)
		if r.Method != "CONNECT" || r.Header.Get("Proxy-Authorization") != "Basic bWU6c2VzYW1l" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		server, err := net.Dial("tcp", to.Listener.Addr().String())
		if err != nil {
			t.Error(err)
			return
		}
		client, _, _ := w.(http.Hijacker).Hijack()
		defer client.Close()
		fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			defer server.Close()
			io.Copy(server, client)
		}()
		io.Copy(client, server)
	}))
	if encrypted {
		p.StartTLS()
	} else {
		p.Start()
	}
	t.Cleanup(p.Close)
	return p
}

func (p *proxy) options(t *testing.T, resolves bool) *egress.Proxy {
	return &egress.Proxy{Server: targets(t, p.URL)[0], User: "me", Password: "sesame", Resolves: resolves}
}

// unassigned counts as public, but no network has it. Only the tests' proxy is asked for it.
const unassigned = "3000::1"

func TestProxy(t *testing.T) {
	_, resolver := newDNS(t, map[string][]string{"example.com": {"10.0.0.1", unassigned}, "in.example.com": {"10.0.0.1"}})
	const pinned = "[" + unassigned + "]:443"
	for name, tt := range map[string]struct {
		allow, url, password string
		encrypted, resolves  bool
		asked, want          string
	}{
		"the checked address":     {allow: "example.com", asked: pinned, want: "HTTP/2.0 example.com key=k."},
		"TLS to the proxy":        {allow: "example.com", encrypted: true, asked: pinned, want: "key=k."},
		"the name":                {allow: "example.com", resolves: true, asked: "example.com:443", want: "key=k."},
		"any server, no secret":   {allow: "*", resolves: true, asked: pinned, want: "example.com key=."},
		"any server, other port":  {allow: "*", url: "https://example.com:8443", want: "not in http.allow"},
		"any server, unencrypted": {allow: "*", url: "http://example.com:443", want: "not in http.allow"},
		"a private address":       {allow: "*.example.com", url: "https://in.example.com", want: "not in http.allow_private"},
		"an unknown name":         {allow: "no.test", url: "https://no.test", want: "set http.proxy.resolves"},
		"a wrong certificate":     {allow: "no.test", url: "https://no.test", resolves: true, asked: "no.test:443", want: "not no.test"},
		"a wrong password":        {allow: "example.com", password: "!", asked: pinned, want: "(http.proxy): answered 407"},
	} {
		t.Run(name, func(t *testing.T) {
			var p *proxy
			s := newSite(t, true, func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprintf(w, "%s %s key=%s%s.", r.Proto, r.Host, r.Header.Get("Key"), r.Header.Get("Proxy-Authorization"))
			}, func(s *site, o *egress.Options) {
				p = newProxy(t, tt.encrypted, s)
				o.Allow, o.Private, o.Resolver, o.Proxy = targets(t, tt.allow), nil, resolver, p.options(t, tt.resolves)
				o.Inject = map[egress.Target]map[string]string{targets(t, "example.com")[0]: {"Key": "k"}}
				o.Proxy.Password += tt.password
			})
			got := fmt.Sprint(fetched(t.Context(), s.client, cmp.Or(tt.url, "https://example.com")))
			if !strings.Contains(got, tt.want) || p.asked.Load() != tt.asked {
				t.Errorf("%s; the proxy was asked for %q", got, p.asked.Load())
			}
		})
	}
}

// "*" reaches nothing private: neither with allow_private, nor through a proxy that would look up the name.
func TestEveryServerIsOnlyPublicOnes(t *testing.T) {
	_, resolver := newDNS(t, withName(names, "metadata.google.internal", "169.254.169.254"))
	urls := slices.Clone(spellings)
	for name := range names {
		urls = append(urls, "https://"+name)
	}
	on443 := strings.NewReplacer("http:", "https:", "HTTP:", "HTTPS:", "PORT6", "443", "PORT", "443")
	ofAddress := regexp.MustCompile(`the address \S+ is .*(never allowed|"\*" in http.allow)`)
	p := newProxy(t, false, newSite(t, false, func(http.ResponseWriter, *http.Request) {}, nil))
	for _, through := range []*egress.Proxy{nil, p.options(t, true)} {
		c := egress.New(egress.Options{
			Allow: targets(t, "*"), Private: prefixes("0.0.0.0/0", "::/0"), Resolver: resolver, Proxy: through})
		for _, raw := range urls {
			switch _, err := fetched(t.Context(), c, on443.Replace(raw)); {
			case strings.Contains(raw, "evil.test") && !ofAddress.MatchString(fmt.Sprint(err)):
				t.Errorf("%s is not refused for its address: %v", raw, err)
			case errors.Is(err, egress.ErrNotGranted), errors.Is(err, egress.ErrMalformed):
			case nowhere.MatchString(raw) && errors.Is(err, egress.ErrUnavailable):
			default:
				t.Errorf("%s: %v", raw, err)
			}
		}
		if c.Pools() != 0 || p.asked.Load() != "" {
			t.Errorf("%d pools are left, and the proxy was asked for %q", c.Pools(), p.asked.Load())
		}
	}
}
