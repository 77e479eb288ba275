package egress

import (
	"fmt"
	"net/url"
	"strings"
)

// Style says whose rules a request follows where HTTP clients differ.
type Style int

// The styles.
const (
	// Plain is net/http's way. Unless the request has an Accept-Encoding, the client asks for gzip and decompresses it.
	Plain Style = iota
	// Raw is for guests that have a client library of their own. The path and the bodies stay as they are.
	Raw
	// Web follows the standards of browsers: URL and Fetch.
	Web
)

// escaped are the signs that a style percent-encodes, beside spaces and bytes beyond ASCII.
var escaped = [...]struct{ path, query string }{
	Plain: {path: "\"<>`{}|^\\"},
	Raw:   {},
	Web:   {path: "\"<>`{}", query: `"<>'`},
}

// errURL does not quote the URL, which may hold a secret.
var errURL = fmt.Errorf("%w: invalid URL", ErrMalformed)

// URL returns the URL that a request for raw asks for, or raw if that is invalid.
func (s Style) URL(raw string) string {
	u, err := s.parse(raw, nil)
	if err == nil {
		_, err = canonical(u)
	}
	if err != nil {
		return raw
	}
	return urlText(u)
}

// ServerOf returns the server of a reference from a URL. It is the zero Target if clients may disagree about it.
func ServerOf(base, reference string) Target {
	u, err := Web.parse(base, nil)
	if err == nil {
		u, err = Web.parse(reference, u)
	}
	start, _, _ := strings.Cut(reference, "?")
	if err != nil || strings.Contains(start, `\`) || start != "" && start[0] >= 0x7f { // some trim Unicode's spaces
		return Target{}
	}
	server, err := canonical(u)
	if err != nil {
		return Target{}
	}
	return server
}

func urlText(u *url.URL) string { return u.Scheme + "://" + u.Host + u.RequestURI() }

var withoutBreaks = strings.NewReplacer("\t", "", "\n", "", "\r", "")

// parse reads a URL, which may be relative if there is a base. net/url would refuse a path like /100%, and rewrite
// others. So it gets only the server, and such a path becomes the result's Opaque.
func (s Style) parse(raw string, base *url.URL) (*url.URL, error) {
	if s == Web {
		raw = withoutBreaks.Replace(strings.TrimFunc(raw, func(r rune) bool { return r <= ' ' }))
	} else if strings.ContainsFunc(raw, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return nil, errURL
	}
	raw, _, _ = strings.Cut(raw, "#")
	raw, query, asks := strings.Cut(raw, "?")
	if s == Web {
		raw = strings.ReplaceAll(raw, `\`, "/")
	}
	if base != nil {
		if raw == "" && !asks {
			query = base.RawQuery
		}
		raw = absolute(raw, base)
	}
	server, path := cutPath(raw)
	u, err := url.Parse(server)
	if err != nil {
		return nil, errURL
	}
	if s == Web || base != nil {
		path = withoutDots(path)
	}
	u.RawPath = escape(path, escaped[s].path)
	u.RawQuery = escape(query, escaped[s].query)
	u.ForceQuery = asks && query == ""
	if u.Path, err = url.PathUnescape(u.RawPath); err != nil {
		u.Path = path
	}
	if u.EscapedPath() != u.RawPath && !strings.HasPrefix(path, "//") { // net/http would take that for a server
		u.Opaque = u.RawPath
	}
	return u, nil
}

// cutPath splits a URL that has no query.
func cutPath(raw string) (server, path string) {
	_, rest, _ := strings.Cut(raw, "://")
	if i := strings.IndexByte(rest, '/'); i >= 0 {
		path = rest[i:]
	}
	return raw[:len(raw)-len(path)], path
}

// absolute completes a reference that has no query.
func absolute(ref string, base *url.URL) string {
	whole, _, _ := strings.Cut(urlText(base), "?")
	first, _, _ := strings.Cut(ref, "/")
	switch {
	case ref == "":
		return whole
	case strings.Contains(first, ":"):
		return ref
	case strings.HasPrefix(ref, "//"):
		return base.Scheme + ":" + ref
	case first == "":
		return base.Scheme + "://" + base.Host + ref
	}
	return whole[:strings.LastIndexByte(whole, '/')+1] + ref
}

// withoutDots resolves the segments . and .. of a path. Unlike path.Clean, it keeps empty ones.
func withoutDots(path string) string {
	if !strings.Contains(path, "/.") && !strings.Contains(path, "/%2") {
		return path
	}
	var kept []string
	segments := strings.Split(path[1:], "/")
	for i, segment := range segments {
		dots := strings.ReplaceAll(strings.ToLower(segment), "%2e", ".")
		if dots == ".." && len(kept) > 0 {
			kept = kept[:len(kept)-1]
		}
		if dots != "." && dots != ".." {
			kept = append(kept, segment)
		} else if i == len(segments)-1 {
			kept = append(kept, "")
		}
	}
	return "/" + strings.Join(kept, "/")
}

// escape percent-encodes the given signs, and what a request line cannot hold.
func escape(s, signs string) string {
	needs := func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune(signs, r) }
	if !strings.ContainsFunc(s, needs) {
		return s
	}
	var b []byte
	for _, c := range []byte(s) {
		if needs(rune(c)) {
			b = fmt.Appendf(b, "%%%02X", c)
		} else {
			b = append(b, c)
		}
	}
	return string(b)
}
