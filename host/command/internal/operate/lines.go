package operate

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/base/scratch"
)

const (
	maxLine = 16 << 20
	// maxWide is the size of the largest file in UTF-16 or UTF-32, which is converted in memory.
	maxWide = 256 << 20
)

// jsonLines is an input whose lines are all checked. They wait in a temporary file, so they take no memory and cannot change.
type jsonLines struct {
	spool *scratch.File
	count int // without empty lines
}

// readLines reads a file, or standard input for "-". The caller must close the result.
func readLines(ctx context.Context, name string) (*jsonLines, error) {
	in := os.Stdin
	if name == "-" {
		name = "standard input"
	} else {
		var err error
		if in, err = os.Open(name); err != nil {
			return nil, err
		}
		defer in.Close()
	}
	spool, err := scratch.NewFile("guesthand-lines-")
	if err != nil {
		return nil, err
	}
	l := &jsonLines{spool: spool}
	filled := make(chan error, 1)
	go func() { filled <- l.fill(in) }() // a read from a terminal cannot be interrupted
	select {
	case err = <-filled:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), l.close())
	}
	return l, nil
}

func (l *jsonLines) fill(in io.Reader) error {
	text, err := asUTF8(bufio.NewReader(in))
	if err != nil {
		return err
	}
	return scanLines(io.TeeReader(text, l.spool), func(number int, line []byte) error {
		l.count++
		if !utf8.Valid(line) {
			return fmt.Errorf("line %d %w", number, saved.ErrNotUTF8)
		}
		if err := json.Unmarshal(line, new(json.RawMessage)); err != nil {
			return fmt.Errorf("line %d is not JSON: %w; each line must be one whole value", number, err)
		}
		return nil
	})
}

// asUTF8 converts UTF-16 and UTF-32. JSON in these has a zero among its first bytes.
func asUTF8(in *bufio.Reader) (io.Reader, error) {
	start, err := in.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if !bytes.Contains(start, []byte{0}) {
		return in, nil
	}
	data, err := io.ReadAll(io.LimitReader(in, maxWide+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxWide {
		return nil, fmt.Errorf("a file over %d MiB must be UTF-8", maxWide>>20)
	}
	if data, err = saved.Lines(data); err != nil {
		return nil, fmt.Errorf("it %w", err)
	}
	return bytes.NewReader(data), nil
}

// scanLines calls f for each line that is not empty. f must not keep the line.
func scanLines(in io.Reader, f func(number int, line []byte) error) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(make([]byte, 64<<10), maxLine)
	lines.Split(splitLines)
	number := 1
	for ; lines.Scan(); number++ {
		// Files that were joined have a byte order mark in the middle.
		if line := bytes.Trim(lines.Bytes(), " \t\ufeff"); len(line) > 0 {
			if err := f(number, line); err != nil {
				return err
			}
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("line %d has over %d MiB", number, maxLine>>20)
	}
	return lines.Err()
}

// splitLines is bufio.ScanLines, but a single CR also ends a line.
func splitLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	if i := bytes.IndexAny(data, "\r\n"); i >= 0 && i+1 < len(data) && data[i] == '\r' && data[i+1] != '\n' {
		return i + 1, data[:i], nil
	}
	return bufio.ScanLines(data, atEOF)
}

func (l *jsonLines) each(f func(number int, line []byte) error) error {
	if _, err := l.spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return scanLines(l.spool, f)
}

func (l *jsonLines) close() error { return l.spool.Close() }
