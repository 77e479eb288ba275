package engine

import (
	"cmp"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/logkey"
)

// When an instance may serve another message, and what the operator learns if messages were meant to share it.

// spoil notes the first reason why the instance must not serve another message. why may be "".
func (i *instance) spoil(why string) { i.spoiled = cmp.Or(i.spoiled, why) }

// reusable reports whether the instance may serve another message after one that has ended in this way.
func (i *instance) reusable(end *abi.End) bool {
	m := i.m
	switch {
	case i.worker != nil && i.worker.dead: // it has said why
		return false
	case i.runs >= m.cfg.Recycle || i.lastID > tmpfs.FirstFD/2:
		return false
	case !m.reuse:
		return end.Cause == abi.Returned && i.spoiled == ""
	case i.worker == nil && end.Cause != abi.Returned:
		i.spoiled = "a run has not returned: " + end.Word()
	case i.overgrown():
		i.spoil(fmt.Sprintf("its memory has grown to %s of %s (memory)", sizeText(i.size()), sizeText(m.cfg.Memory)))
	case i.spoiled != "" && i.worker == nil:
		i.spoiled += `; instances = "worker" keeps connections and background work`
	}
	if i.spoiled != "" {
		m.reportSpoiled(m.scrub.String(i.spoiled))
	}
	return i.spoiled == ""
}

// overgrown reports whether a leak may soon fail a message. A worker goes on for longer, because its start costs more.
func (i *instance) overgrown() bool {
	size, limit := i.size(), i.m.cfg.Memory
	if i.worker != nil {
		return size > limit-(limit-i.startSize)/8
	}
	return size > 4*i.startSize && size > limit/2
}

// spoiledEvery is the least time between two warnings about the same module.
const spoiledEvery = time.Minute

func (m *Module) reportSpoiled(why string) {
	m.lostBecause.Store(&why)
	m.spoiledWarning.Do(func() {
		m.engine.logger.Warn("an instance is replaced, see docs/instances.md", logkey.Job, m.cfg.Job, logkey.Reason, why)
	})
}

// measureEvery bounds how often an instance is searched for written pages. That costs more than a small run.
const measureEvery = 10 * time.Millisecond

// countWritten lets the budget know what a reused instance has written over its image, because nothing restores that.
func (i *instance) countWritten() {
	if now := nanotime(); i.over != nil && (i.runs == 1 || now-i.measured > int64(measureEvery)) {
		i.memory.copied = i.unasked()
		i.measured = now
	}
}
