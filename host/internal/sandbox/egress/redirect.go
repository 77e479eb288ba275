package egress

import (
	"fmt"
	"io"
	"net/http"
	"strings"
)

// maxRedirects is how many redirects a request follows.
var maxRedirects = [...]int{Plain: 10, Raw: 10, Web: 20}

// maxSkipped is the longest body of a redirect that is read, so that its connection can serve again.
const maxSkipped = 2 << 10

// send sends a request, and follows redirects as the Fetch standard does. net/http's client would turn a PUT into a
// GET. location is the URL of the last redirect, or "".
func (c *Client) send(req *http.Request, r *Request) (res *http.Response, location string, err error) {
	for followed := 0; ; followed++ {
		res, err = c.sendGuarded(req)
		if err != nil || r.NoRedirects || !redirects(res) {
			return res, location, err
		}
		if res.ContentLength > 0 && res.ContentLength <= maxSkipped {
			_, _ = io.Copy(io.Discard, res.Body) // a failure only costs the connection
		}
		res.Body.Close()
		if followed == maxRedirects[r.Style] {
			return nil, "", fmt.Errorf("%w: more than %d redirects", ErrUnavailable, followed)
		}
		if req, err = redirected(req, res, r.Style); err != nil {
			return nil, "", err
		}
		location = urlText(req.URL)
	}
}

func redirects(res *http.Response) bool {
	switch res.StatusCode {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther,
		http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		return res.Header.Get("Location") != ""
	}
	return false
}

var (
	// credentials are headers of the guest that must not be sent to another server after a redirect.
	credentials = []string{"Authorization", "Cookie", "Cookie2", "Www-Authenticate"}
	// ofBody are the headers that are dropped with the body.
	ofBody = []string{"Content-Encoding", "Content-Language", "Content-Location", "Content-Type"}
)

// redirected returns the request that a redirect asks for. The guard checks its target afterwards.
func redirected(last *http.Request, res *http.Response, style Style) (*http.Request, error) {
	u, err := style.parse(res.Header.Get("Location"), last.URL)
	if err != nil {
		return nil, fmt.Errorf("%w: %s redirects to an invalid URL", ErrUnavailable, last.URL.Host)
	}
	if last.URL.Scheme == "https" && u.Scheme != "https" {
		return nil, fmt.Errorf("%w: a redirect from https to %.10q", ErrNotGranted, u.Scheme)
	}
	if _, err := canonical(u); err != nil {
		return nil, err
	}
	next := last.Clone(last.Context())
	next.URL, next.Host, next.Response = u, u.Host, res
	next.Header.Del("Referer") // the previous URL may contain secrets
	if !strings.HasPrefix(style.URL(urlText(last.URL)), u.Scheme+"://"+u.Host+"/") {
		without(next.Header, credentials)
	}
	switch {
	case res.StatusCode == http.StatusSeeOther && last.Method != http.MethodHead,
		res.StatusCode < http.StatusSeeOther && last.Method == http.MethodPost:
		next.Method, next.Body, next.GetBody, next.ContentLength = http.MethodGet, nil, nil, 0
		without(next.Header, ofBody)
	case last.GetBody != nil:
		next.Body, err = last.GetBody()
	case last.Body != nil:
		err = fmt.Errorf("%w: %s redirects with %d, but a streamed body cannot be sent again; use the final URL",
			ErrUnavailable, last.URL.Host, res.StatusCode)
	}
	return next, err
}

func without(h http.Header, names []string) {
	for _, name := range names {
		h.Del(name)
	}
}
