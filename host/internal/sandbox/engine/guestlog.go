package engine

import (
	"log/slog"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/guestlog"
)

// beginLog gives the run's log a full budget.
func (c *Call) beginLog() {
	m := c.run.m
	c.run.log.Begin((*logSource)(c), m.logs, m.scrub, m.cfg.Log)
}

// publishable returns a guest's text in the form in which it may leave the run: without secrets, and of at most limit bytes.
func (m *Module) publishable(text []byte, limit int) string {
	return cutText(m.scrub.Head(text, limit), limit)
}

// scrubTexts takes the secrets out of a failed run's texts. The host wrote parts of them, and may have quoted the guest.
// Logs, dead letters, the ledger, traces, events and replies all get their texts from here.
func (m *Module) scrubTexts(r *Result) {
	for _, text := range []*string{&r.End.Text, &r.End.Outcome.Text, &r.Log, &r.KeptLog} {
		*text = m.scrub.String(*text)
	}
}

// logSource is a Call as its log sees it. It is a separate type so that Call gets no more exported methods.
type logSource Call

// Describe implements guestlog.Source.
func (s *logSource) Describe() guestlog.Run {
	c := (*Call)(s)
	return guestlog.Run{
		Logger: c.logger(), Job: c.job(), ID: c.ID, Attempt: c.Tally.Attempt(), Silent: c.run.recording.silent(),
		Keep: c.KeepLog,
	}
}

// slogLevel converts the level of log_write, which uses slog's numbers, to one of slog's four levels.
func slogLevel(level int32) slog.Level {
	switch {
	case level < int32(slog.LevelInfo):
		return slog.LevelDebug
	case level < int32(slog.LevelWarn):
		return slog.LevelInfo
	case level < int32(slog.LevelError):
		return slog.LevelWarn
	}
	return slog.LevelError
}
