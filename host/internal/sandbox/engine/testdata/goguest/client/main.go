//go:build wasip1

// A native handler that gets all URLs in its payload at the same time, with net/http's client.
package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"unsafe"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guesthttp"
)

func init() { http.DefaultTransport = guesthttp.Transport{} }

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	if string(m.Payload()) == "warm" {
		return warm()
	}
	urls := strings.Fields(string(m.Payload()))
	answers := make([]string, len(urls))
	var wg sync.WaitGroup
	for i, url := range urls {
		wg.Go(func() { answers[i] = get(url) })
	}
	wg.Wait()
	_, err := m.WriteString(strings.Join(answers, "\n"))
	return err
}

// warm checks what the SDK has prepared during the start.
func warm() error {
	if n := runtime.NumGoroutine(); n != 1 {
		return fmt.Errorf("the start has left %d goroutines", n)
	}
	var local byte
	before := uintptr(unsafe.Pointer(&local))
	deep(0)
	if uintptr(unsafe.Pointer(&local)) != before {
		return errors.New("the stack was copied")
	}
	return nil
}

//go:noinline
func deep(i int) byte {
	var frame [32 << 10]byte
	return frame[i]
}

func get(url string) string {
	r, err := http.Get(url)
	var timeout net.Error
	switch {
	case errors.As(err, &timeout) && timeout.Timeout():
		return "timeout: " + err.Error()
	case errors.Is(err, guesthand.ErrNotGranted):
		return "forbidden: " + err.Error()
	case err != nil:
		return err.Error()
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s %s %s", r.StatusCode, r.Header.Get("X-Path"), r.Header["X-Two"], body)
}
