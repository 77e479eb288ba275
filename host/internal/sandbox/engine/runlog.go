package engine

import (
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/guestlog"
)

// liveLog lets other goroutines read the lines of a run in progress.
type liveLog struct {
	lines   *guestlog.Lines
	started time.Time
	size    int
}

// LogSoFar returns what Result.KeptLog would be if the run succeeded now, and Result.Started. The log is "" if the run has
// logged nothing. Any goroutine may call LogSoFar, until Reset.
func (c *Call) LogSoFar() (log string, started time.Time) {
	live := c.live.Load()
	if live == nil {
		return "", time.Time{}
	}
	return guestlog.Join(live.lines.Text(live.started, live.size, false), ""), live.started
}

// Publish implements guestlog.Source. The lines of a worker instance belong to the message that the instance serves.
func (s *logSource) Publish(lines *guestlog.Lines) {
	message := s.run.scope.message()
	if message != nil && message.KeepLog > 0 && !message.run.started.IsZero() {
		message.live.Store(&liveLog{lines: lines, started: message.run.started, size: message.KeepLog})
	}
}

// completeLog sets the logs of a Result whose End is final.
func completeLog(c *Call, r *Result, succeeded bool) {
	run := &c.run
	if succeeded {
		r.KeptLog = run.log.Kept(r.Started, c.KeepLog)
		return
	}
	r.Log = run.log.Tail(run.ending.trap.Stack)
	r.KeptLog = run.log.KeptWithStack(r.Started, c.KeepLog, run.ending.trap.Stack)
	run.m.scrubTexts(r)
}

// StartLog takes the log of a start, also of one that fails.
type StartLog struct {
	Size int    // how many bytes to keep
	Text string // like Result.KeptLog
}

// watchStart prepares the Call of a start for Config.StartLog, if there is one. keep fills that after the start.
func (m *Module) watchStart(c *Call) (keep func(succeeded bool)) {
	log := m.cfg.StartLog
	if log == nil {
		return func(bool) {}
	}
	c.Logger = slog.New(slog.DiscardHandler)
	c.KeepLog = log.Size
	r := Result{Started: time.Now()}
	return func(succeeded bool) {
		c.run.log.Flush()
		completeLog(c, &r, succeeded)
		log.Text = r.KeptLog
	}
}
