package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// Bound returns the size above which a payload is certain to be refused, and who would refuse it. It is asked only about
// payloads over maxForAPI, because it may have to open a broker.
type Bound func() (bytes int, who string)

// maxForAPI fills a request of 32 MiB, in Base64.
const maxForAPI = 24 << 20

// ForAPI is the Bound of what is sent to a running host.
func ForAPI() (int, string) { return maxForAPI, "a host's API" }

// ForHandlers is the Bound that no configuration can raise.
func ForHandlers() (int, string) { return 1 << 30, "a handler" }

// ReadPayload returns the payload for --payload, which is a text, @FILE, or @- for standard input. It returns early if
// ctx ends, so that Ctrl-C works while it waits for a pipe.
func ReadPayload(ctx context.Context, arg string, maximum Bound) ([]byte, error) {
	file, isFile := strings.CutPrefix(arg, "@")
	if !isFile {
		return []byte(arg), nil
	}
	var b []byte
	done := make(chan error, 1)
	go func() {
		var err error
		b, err = readFile(file, maximum)
		done <- err
	}()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		return nil, Fail(ExitNotFine, "", errors.New("stopped while reading the payload"))
	}
	if file == "-" {
		file = "standard input"
	}
	switch {
	case errors.Is(err, errTooLarge):
		return nil, Fail(ExitUsage, "store large data elsewhere, and send its address",
			fmt.Errorf("payload: %s is %w", file, err))
	case err != nil:
		return nil, Fail(ExitUsage, "a payload that begins with @ is the name of a file; @- is standard input",
			fmt.Errorf("payload: %w", err))
	}
	if warning := PayloadWarning(file, b); warning != "" {
		fmt.Fprintln(os.Stderr, "guesthand: warning:", warning)
	}
	return b, nil
}

var errTooLarge = errors.New("too large")

func readFile(name string, bound Bound) (b []byte, err error) {
	f, size := os.Stdin, int64(0)
	if name != "-" {
		if f, err = os.Open(name); err != nil {
			return nil, err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return nil, err
		}
		size = info.Size() // 0 for a pipe
	}
	if size <= maxForAPI {
		if b, err = io.ReadAll(io.LimitReader(f, maxForAPI+1)); err != nil || len(b) <= maxForAPI {
			return b, err
		}
	}
	maximum, who := bound()
	if max(size, int64(len(b))) <= int64(maximum) {
		b, err = io.ReadAll(io.LimitReader(io.MultiReader(bytes.NewReader(b), f), int64(maximum)+1))
		if err != nil || len(b) <= maximum {
			return b, err
		}
	}
	return nil, fmt.Errorf("%w: %s takes at most %d bytes", errTooLarge, who, maximum)
}

// PayloadWarning says why a handler may not read a file as its author sees it, or "". Payloads are never converted: they
// may be binary, or signed.
func PayloadWarning(file string, payload []byte) string {
	form := saved.Form(payload)
	isText := slices.Contains([]string{".json", ".jsonl", ".txt", ".csv"}, strings.ToLower(filepath.Ext(file)))
	if form == "" && isText && !utf8.Valid(payload) {
		form = "is not UTF-8, but perhaps Windows-1252"
	}
	if form == "" {
		return ""
	}
	return file + " " + form + ", and the handler gets its bytes as they are; most handlers expect plain UTF-8"
}
