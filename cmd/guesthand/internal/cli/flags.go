package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/saved"
)

// ReadPayload returns the payload for --payload, which is a text, @FILE, or @- for standard input.
func ReadPayload(ctx context.Context, arg string) (b []byte, err error) {
	file, isFile := strings.CutPrefix(arg, "@")
	switch {
	case !isFile:
		return []byte(arg), nil
	case file == "-":
		file = "standard input"
		if b, err = readInput(ctx); err != nil {
			return nil, err
		}
	default:
		if b, err = os.ReadFile(file); err != nil {
			return nil, Fail(ExitUsage, "a payload that begins with @ is the name of a file; @- is standard input",
				fmt.Errorf("payload: %w", err))
		}
	}
	if doubt := PayloadDoubt(file, b); doubt != "" {
		fmt.Fprintln(os.Stderr, "guesthand: warning:", doubt)
	}
	return b, nil
}

// PayloadDoubt says why a handler may not read a file as its author sees it, or "". Payloads are never converted: they
// may be binary, or signed.
func PayloadDoubt(file string, payload []byte) string {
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

// Duration is a flag that takes the durations of the configuration.
type Duration time.Duration

// Set implements pflag.Value.
func (d *Duration) Set(text string) error {
	v, err := config.ParseDuration(text)
	*d = Duration(v)
	return err
}

func (d *Duration) String() string {
	if *d == 0 {
		return "0" // which the help does not show as a default
	}
	return time.Duration(*d).String()
}

// Type implements pflag.Value.
func (*Duration) Type() string { return "duration" }

// readInput reads standard input to its end. It returns early if ctx ends, so that Ctrl-C works.
func readInput(ctx context.Context) ([]byte, error) {
	var b []byte
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		b, err = io.ReadAll(os.Stdin)
	}()
	select {
	case <-done:
		return b, err
	case <-ctx.Done():
		return nil, Fail(ExitNotFine, "", errors.New("stopped while reading the payload"))
	}
}

// Positive parses the duration in a flag. It must be more than 0.
func Positive(flag, value string) (time.Duration, error) {
	d, err := config.ParseDuration(value)
	if err == nil && d <= 0 {
		err = fmt.Errorf("%q must be more than 0; write 500ms, 10s, 5m, 2h or 1d", value)
	}
	if err != nil {
		return 0, Fail(ExitUsage, "", fmt.Errorf("%s: %w", flag, err))
	}
	return d, nil
}

// ReadHeaders parses the values of --header, which look like NAME=VALUE.
func ReadHeaders(args []string) (drivers.Header, error) {
	h := drivers.Header{}
	for _, a := range args {
		name, value, ok := strings.Cut(a, "=")
		if !ok || name == "" {
			return nil, Fail(ExitUsage, "", fmt.Errorf("header %q: write it as NAME=VALUE", a))
		}
		h[name] = append(h[name], value)
	}
	if err := h.Validate(); err != nil {
		return nil, Fail(ExitUsage, "", err)
	}
	return h, nil
}
