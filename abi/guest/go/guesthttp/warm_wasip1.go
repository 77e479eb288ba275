//go:build wasip1

package guesthttp

import (
	"bytes"
	"io"
	"net/http"
	"runtime"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// net/http sets up many things for its first request. Each message begins with the memory as it was after the start, so
// each message would set them up again. A few requests during the start save that. They never reach the host.
func init() {
	divert()
	serveLookups()
	if guesthand.HostError(payloadSize()) != guesthand.ErrNotGranted {
		return // a command, which starts for each message
	}
	rehearsing = true
	defer func() { rehearsing = false }()
	for _, transport := range []http.RoundTripper{Transport{}, &http.Transport{Proxy: http.ProxyFromEnvironment}} {
		rehearse(&http.Client{Transport: transport, Timeout: time.Hour})
	}
}

func rehearse(client *http.Client) {
	for _, body := range []io.Reader{bytes.NewReader([]byte("{}")), bytes.NewBufferString("{}"), strings.NewReader("{}")} {
		if r, err := client.Post("https://example.com/a?b=c", "application/json", body); err == nil {
			_, _ = io.Copy(io.Discard, r.Body) // an empty body cannot fail
			r.Body.Close()
		}
		runtime.Gosched() // lets the client's goroutine end
	}
}

//go:wasmimport guesthand_v1 payload_size
func payloadSize() int32
