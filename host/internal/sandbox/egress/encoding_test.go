package egress_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/cputime"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

func gzipped(t *testing.T, data []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := z.Write(data)
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func encodedSite(t *testing.T, codings string, body []byte) *site {
	return newSite(t, false, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", codings)
		if _, err := w.Write(body); err != nil {
			t.Log(err) // the client may have given up
		}
	}, nil)
}

func TestDecompressionCounts(t *testing.T) {
	plain := bytes.Repeat([]byte("tea "), 100_000)
	s := encodedSite(t, "gzip", gzipped(t, plain))
	for _, style := range []egress.Style{egress.Plain, egress.Web} {
		account := new(cputime.Account)
		r, err := s.client.Do(cputime.WithAccount(t.Context(), account), egress.Request{Method: "GET", URL: s.URL, Style: style})
		if err != nil || !bytes.Equal(r.Body, plain) || account.Used() <= 0 {
			t.Errorf("style %v: the error is %v after %s, want the plain body and some processor time", style, err, account.Used())
		}
	}
}

// The response is a few kilobytes. It unpacks to a billion empty members, and so to no byte.
func TestEndlessDecompressionEnds(t *testing.T) {
	body := gzipped(t, nil)
	for range 3 {
		body = gzipped(t, bytes.Repeat(body, 1000))
	}
	s := encodedSite(t, "gzip, gzip, gzip, gzip", body)
	request := egress.Request{Method: "GET", URL: s.URL, Style: egress.Web}
	limited := cputime.WithAccount(t.Context(), &cputime.Account{Limit: 20 * time.Millisecond})
	if _, err := s.client.Do(limited, request); !errors.Is(err, egress.ErrTooLarge) {
		t.Errorf("with a limit on processor time, the error is %v, want ErrTooLarge", err)
	}
	short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := s.client.Do(short, request); err == nil {
		t.Error("the request has succeeded after its deadline")
	}
}
