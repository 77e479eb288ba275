// Package celery has what the drivers share about version 2 of Celery's message protocol. A driver reads what decides
// when and where a message runs. The body and the other headers are for the handler.
package celery

import (
	"bytes"
	"compress/bzip2"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// Format is the protocol's name in the configuration.
const Format = "celery"

// ContentType is that of the only serializer that handlers read.
const ContentType = "application/json"

// The headers of the protocol.
const (
	Task        = "task"
	ID          = "id"
	ETA         = "eta"
	Compression = "compression"
)

// The headers between a driver and a handler.
const (
	// Values has the headers that are not text, as a JSON object. A task must not take False for "false", which is true.
	Values = "Celery-Values"
	// Priority has Celery's number, whose meaning depends on the broker.
	Priority = "Celery-Priority"
	// Chord names the group of a task whose chord the host counts itself.
	Chord = "Celery-Chord"
)

// MaxBody is how large a compressed body may become, in bytes.
const MaxBody = 16 << 20

var knownTypes = strings.Fields(`shadow eta expires group group_index retries root_id parent_id ignore_result
	replaced_task_nesting stamped_headers stamps compression`)

// HasKnownType reports whether a handler can read a header from its text, so that Values needs no copy.
func HasKnownType(name string) bool { return slices.Contains(knownTypes, name) }

// IsOfHost reports whether a header is one that a handler must not set through Values.
func IsOfHost(name string) bool {
	return strings.HasPrefix(strings.ToLower(name), strings.ToLower(abi.HeaderPrefix))
}

// FormatTime returns a time as Python reads it.
func FormatTime(t time.Time) string {
	return t.UTC().Truncate(time.Microsecond).Format(time.RFC3339Nano)
}

// Read returns a task's body without compression, and its eta. An error says why no handler can read the task. The
// body is then returned as it is.
func Read(h drivers.Header, contentType string, body []byte) (plain []byte, eta time.Time, err error) {
	const remedy = `; set task_serializer = "json" in the producer`
	switch {
	case contentType == "application/x-python-serialize":
		return body, eta, errors.New("the task is serialised with pickle" + remedy)
	case first(h, Task) == "":
		return body, eta, errors.New("it has no header task, so it is not in Celery's protocol 2; set task_protocol = 2 in the producer")
	case !strings.HasPrefix(contentType, ContentType):
		return body, eta, fmt.Errorf("the task has the content type %q%s", contentType, remedy)
	}
	if eta, err = drivers.ParseTime(first(h, ETA)); err != nil {
		return body, time.Time{}, fmt.Errorf("header %s: %w", ETA, err)
	}
	if plain, err = decompress(first(h, Compression), body); err != nil {
		return body, time.Time{}, fmt.Errorf("decompress the task: %w", err)
	}
	delete(h, Compression)
	return plain, eta, nil
}

// first returns a header by its exact name, as Celery does.
func first(h drivers.Header, name string) string {
	if len(h[name]) == 0 {
		return ""
	}
	return h[name][0]
}

func decompress(method string, body []byte) ([]byte, error) {
	switch method {
	case "":
		return body, nil
	case "application/x-gzip": // kombu's name for zlib
		r, err := zlib.NewReader(bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		return readBody(r)
	case "application/x-bz2":
		return readBody(bzip2.NewReader(bytes.NewReader(body)))
	case "application/zstd":
		r, err := zstd.NewReader(bytes.NewReader(body), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(MaxBody))
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return readBody(r)
	}
	return nil, fmt.Errorf("%q is not supported; use zlib, gzip, bzip2 or zstd in the producer", method)
}

func readBody(r io.Reader) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r, MaxBody+1))
	if len(body) > MaxBody {
		return nil, fmt.Errorf("it is over the limit of %d MiB", MaxBody>>20)
	}
	return body, err
}
