package egress_test

import (
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// redirecting answers as its query says, or else repeats the request.
func redirecting(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	if status, err := strconv.Atoi(r.URL.Query().Get("status")); err == nil {
		w.Header().Set("Location", r.URL.Query().Get("to"))
		w.WriteHeader(status)
		return
	}
	w.Header().Set("Got", fmt.Sprintf("%s %s %s %s", r.Method, r.RequestURI, r.Header.Get("Content-Type"), body))
}

func TestMethodAfterARedirect(t *testing.T) {
	s := newSite(t, false, redirecting, nil)
	toGET := map[int]string{301: "POST", 302: "POST", 303: "POST PUT PATCH DELETE", 307: "", 308: ""}
	for status, changed := range toGET {
		for _, method := range []string{"POST", "PUT", "PATCH", "DELETE", "HEAD"} {
			want := method + " /end type body"
			if strings.Contains(changed, method) {
				want = "GET /end"
			}
			r, err := s.client.Do(t.Context(), egress.Request{Method: method, Body: []byte("body"),
				URL: fmt.Sprintf("%s/?status=%d&to=/end", s.URL, status), Header: http.Header{"Content-Type": {"type"}}})
			if err != nil || r.Header.Get("Got") != want || r.Location != s.URL+"/end" {
				t.Errorf("%s after %d: %+v, %v", method, status, r, err)
			}
		}
	}
	_, err := s.client.Do(t.Context(), egress.Request{Method: "PUT", URL: s.URL + "/?status=307&to=/end",
		Upload: io.NopCloser(strings.NewReader("body")), Length: -1})
	if !errors.Is(err, egress.ErrUnavailable) || !strings.Contains(err.Error(), "cannot be sent again") {
		t.Errorf("a stream: %v", err)
	}
}

func TestRelativeLocations(t *testing.T) {
	s := newSite(t, false, redirecting, nil)
	for to, want := range map[string]string{
		"c": "/a/c", "../../c/.": "/c/", "?q=ü#f": "/a/b?q=%C3%BC", "/x%2Fü": "/x%2F%C3%BC", "/r/http://x": "/r/http://x",
	} {
		r, err := s.get(t, "/a/b?status=302&to="+url.QueryEscape(to))
		if err != nil || r.Header.Get("Got") != "GET "+want {
			t.Errorf("%s: %+v, %v", to, r, err)
		}
	}
}

func TestURLOfEachStyle(t *testing.T) {
	const server = "https://a.example"
	for path, want := range map[string][3]string{ // Plain, Raw, Web
		"?q=Zü rich#f":   {"/?q=Z%C3%BC%20rich", "/?q=Z%C3%BC%20rich", "/?q=Z%C3%BC%20rich"},
		"/sale/100%":     {"/sale/100%", "/sale/100%", "/sale/100%"},
		"/a/%2E.//b/./c": {"/a/%2E.//b/./c", "/a/%2E.//b/./c", "//b/c"},
		`/{a|b}\c?"'`:    {`/%7Ba%7Cb%7D%5Cc?"'`, `/{a|b}\c?"'`, "/%7Ba|b%7D/c?%22%27"},
	} {
		for style, want := range want {
			if got := egress.Style(style).URL("HTTPS://A.example:443" + path); got != server+want {
				t.Errorf("%s in style %d: %s, want %s", path, style, got, want)
			}
		}
	}
}

func TestDecodingLikeABrowser(t *testing.T) {
	s := newSite(t, false, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", r.URL.RawQuery)
		bare, _ := flate.NewWriter(w, 1)
		packer := map[string]io.WriteCloser{"/gzip": gzip.NewWriter(w), "/zlib": zlib.NewWriter(w), "/bare": bare}[r.URL.Path]
		if packer == nil {
			io.WriteString(w, "text")
			return
		}
		io.WriteString(packer, "text")
		packer.Close()
	}, nil)
	for path, works := range map[string]bool{
		"/gzip?GZIP": true, "/zlib?deflate": true, "/bare?deflate": true, "/?utf-8": true, "/?br": false, "/?gzip": false,
	} {
		r, err := s.client.Do(t.Context(), egress.Request{Method: "GET", URL: s.URL + path, Style: egress.Web,
			Header: http.Header{"Accept-Encoding": {"gzip"}}})
		if works != (err == nil) || works && string(r.Body) != "text" {
			t.Errorf("%s: %+v, %v", path, r, err)
		}
	}
}

func TestGzipWithPaddingAndALongComment(t *testing.T) {
	s := newSite(t, false, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		packer := gzip.NewWriter(w)
		packer.Comment = strings.Repeat("x", 600)
		io.WriteString(packer, "text")
		packer.Close()
		w.Write(make([]byte, 20))
	}, nil)
	for _, header := range []http.Header{{}, {"Accept-Encoding": {"gzip"}}} {
		stated := header.Get("Accept-Encoding")
		r, err := s.client.Do(t.Context(), egress.Request{Method: "GET", URL: s.URL, Style: egress.Web, Header: header})
		if err != nil || string(r.Body) != "text" {
			t.Errorf("Do() with %v = %+v, %v; want the text", header, r, err)
		}
		if header.Get("Accept-Encoding") != stated { // records keep this map
			t.Errorf("the guest's header became %v", header)
		}
	}
}
