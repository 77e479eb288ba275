//go:build wasip1

package guesthttp

import (
	"bytes"
	"context"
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
	if guesthand.HostError(payloadSize()) != guesthand.ErrNotGranted {
		return // a command, which starts for each message
	}
	answer := func(context.Context, guesthand.Request) (*guesthand.Response, error) {
		return &guesthand.Response{Status: http.StatusOK, Body: []byte("{}")}, nil
	}
	client := http.Client{Transport: fetcher(answer), Timeout: time.Hour}
	for _, body := range []io.Reader{bytes.NewReader([]byte("{}")), bytes.NewBufferString("{}"), strings.NewReader("{}")} {
		if r, err := client.Post("https://example.com/a?b=c", "application/json", body); err == nil {
			r.Body.Close()
		}
		runtime.Gosched() // lets the client's goroutine end
	}
}

//go:wasmimport guesthand_v1 payload_size
func payloadSize() int32
