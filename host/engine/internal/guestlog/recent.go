package guestlog

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
)

const (
	// recentSize is how much of a failed run's log is kept with it, in bytes.
	recentSize = 2 << 10
	// recentLine is how much of one line is kept, in bytes.
	recentLine = 400
	// recentStack is how much of a record with several lines is kept, in bytes. Scripts log their stacks like that.
	recentStack = 1400
)

// recentLines is the end of a run's log, as text.
type recentLines struct{ text []byte }

// add appends a line with its level and attributes.
func (r *recentLines) add(level slog.Level, text []byte, attrs []slog.Attr) {
	if len(r.text) > 2*recentSize {
		r.text = append(r.text[:0], r.text[len(r.text)-recentSize:]...)
	}
	r.text = append(r.text, level.String()...)
	r.text = append(r.text, ' ')
	switch first := text[:min(len(text), recentLine)]; {
	case !bytes.ContainsRune(first, '\n'):
		r.text = append(r.text, first...)
	case len(text) <= recentStack:
		r.text = append(r.text, text...)
	default: // the innermost call is the first in JavaScript, and the last in Python
		r.text = fmt.Appendf(r.text, "%s ... %s", text[:recentStack/2], text[len(text)-recentStack/2:])
	}
	for _, a := range attrs {
		value := a.Value.String()
		r.text = append(append(append(r.text, ' '), a.Key...), '=')
		r.text = append(r.text, value[:min(len(value), recentLine)]...)
	}
	r.text = append(r.text, '\n')
}

// last returns whole lines of at most recentSize bytes.
func (r *recentLines) last() string {
	text := r.text
	if cut := len(text) - recentSize; cut > 0 {
		text = text[cut:]
		text = text[bytes.IndexByte(text, '\n')+1:]
	}
	return strings.ToValidUTF8(string(text), "\ufffd")
}
