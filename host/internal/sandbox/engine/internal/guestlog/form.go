package guestlog

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

const (
	// maxObject is the longest line that is read as JSON, in bytes.
	maxObject = 64 << 10
	// maxLabel is how many bytes at the start of a line are searched for its level.
	maxLabel = 80

	streamKey = "stream"
	// guestPrefix comes before a field of the guest whose name the host uses.
	guestPrefix = "guest_"
)

var (
	// lineKeys are the host's fields in a guest's line. Some readers of JSON ignore case, so no spelling of them is free.
	lineKeys = []string{slog.TimeKey, slog.LevelKey, slog.MessageKey, logkey.Job, logkey.ID, logkey.Attempt, logkey.Hidden,
		logkey.Worker, streamKey}
	// hostKeys are the fields by which people search the host's own lines.
	hostKeys = []string{logkey.Queue, logkey.Broker, logkey.Driver, logkey.Outcome, logkey.Cause, logkey.Reason, logkey.Delay,
		logkey.Digest, logkey.Duration, logkey.Error, logkey.Verdict, logkey.Stalls, logkey.Count, logkey.Timeout, logkey.Lease}
)

// levels has the names that loggers use, and the numbers of pino and bunyan.
var levels = map[string]slog.Level{
	"trace": slog.LevelDebug, "debug": slog.LevelDebug, "10": slog.LevelDebug, "20": slog.LevelDebug,
	"info": slog.LevelInfo, "notice": slog.LevelInfo, "30": slog.LevelInfo,
	"warn": slog.LevelWarn, "warning": slog.LevelWarn, "40": slog.LevelWarn,
	"error": slog.LevelError, "critical": slog.LevelError, "fatal": slog.LevelError, "panic": slog.LevelError,
	"50": slog.LevelError, "60": slog.LevelError,
}

// object has the fields of a line that is a JSON object. It is nil for other lines.
type object map[string]json.RawMessage

// objectOf reads only what the run may still log.
func (l *Log) objectOf(line []byte) object {
	if !bytes.HasPrefix(line, []byte("{")) || len(line) > min(l.left, maxObject) || !utf8.Valid(line) {
		return nil
	}
	var o object
	if json.Unmarshal(line, &o) != nil {
		return nil
	}
	return o
}

// level returns the level that the object states, or else the one with which it was written. The object may be mere
// data, so it can neither hide a warning nor bring a debug line to light.
func (o object) level(written slog.Level) slog.Level {
	if o == nil || written < slog.LevelInfo {
		return written
	}
	for _, key := range []string{"level", "levelname", "severity", "log.level"} {
		name, quoted := strings.CutPrefix(string(o[key]), `"`)
		if !quoted && o["time"] == nil { // a number, but not pino's
			continue
		}
		stated, ok := levels[strings.ToLower(strings.TrimSuffix(name, `"`))]
		if ok && (written == slog.LevelInfo || stated >= slog.LevelWarn) {
			return stated
		}
	}
	return written
}

// attrs returns the fields for the top of a record, where services such as CloudWatch look for them.
func (o object) attrs() []slog.Attr {
	var attrs []slog.Attr
	for _, key := range slices.Sorted(maps.Keys(o)) {
		name := key
		if isReserved(key) {
			for o[name] != nil {
				name = guestPrefix + name
			}
		}
		attrs = append(attrs, slog.Any(name, o[key]))
	}
	return attrs
}

func isReserved(key string) bool {
	return slices.Contains(hostKeys, key) ||
		slices.ContainsFunc(lineKeys, func(own string) bool { return strings.EqualFold(own, key) })
}

// label finds a level at the start of a line or after its time: "ERROR:root:", "12:00 [WARN]", "time=... level=error".
var label = lazy.Regexp(
	`^(?:time=)?[-+\d\s.,:/|"\[\]TZ]*(?:(WARN|WARNING|ERROR|CRITICAL|FATAL)\b|(?:level=|\[)([a-zA-Z]+)[\s\]])`)

// labelled returns the level of a printed line. Standard error is no sign of an error: most loggers write all lines there.
func labelled(line []byte) slog.Level {
	found := label.FindSubmatch(line[:min(len(line), maxLabel)])
	if found == nil {
		return slog.LevelInfo
	}
	return max(slog.LevelInfo, levels[strings.ToLower(string(found[1])+string(found[2]))])
}
