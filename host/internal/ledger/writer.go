package ledger

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// writing is the state of the writer goroutine. No other goroutine uses it.
type writing struct {
	*Ledger
	pending batch // taken from the buffer, but not written yet
	spare   batch // an empty batch whose memory the buffer can reuse
	failing bool  // the last write failed, and the error was logged
	broken  error // the file is damaged and was not renamed yet
	missing bool  // the damaged file was renamed, but there is no new file yet
	retain  retainer

	recent                   recent
	historyAt, historyPruned time.Time // when the history was last written and pruned

	dropsNoted   uint64    // how many dropped rows the file knows of
	dropsNotedAt time.Time // when that was last true

	reported          time.Time // when drops were last logged
	reportedSuccesses uint64
	reportedOthers    uint64
}

// writer writes batches until the ledger is closed.
func (l *Ledger) writer(ctx context.Context) {
	defer close(l.done)
	defer l.cancel()
	w := &writing{Ledger: l, retain: retainer{probe: l.probe, holders: &l.holders}, dropsNotedAt: time.Now()}
	ticker := time.NewTicker(retainEvery)
	defer ticker.Stop()
	due := time.After(0) // an earlier process may have left a file over its limits
	for {
		var reply chan error
		select {
		case <-l.wake:
			if due == nil {
				due = time.After(batchWait)
			}
			continue
		case <-l.full:
		case <-due:
		case <-ticker.C:
		case d := <-l.damage:
			if d.store != l.store.Load() { // that file was replaced already
				continue
			}
			w.broken = d.err
		case reply = <-l.flushes:
		case <-l.closing:
			l.historyWanted.Store(true)
			l.failure = errors.Join(w.writeLast(ctx), w.end())
			return
		}
		due = nil
		err := w.write(ctx)
		if reply != nil {
			reply <- err
		}
		w.reportDrops(time.Now())
		switch {
		case err != nil:
			due = time.After(retryWait)
		case w.retain.step(ctx, w.store.Load(), l.o, time.Now()):
			due = time.After(0)
		case w.retain.err != nil:
			w.failed(w.retain.err)
			w.damaged(w.store.Load(), w.retain.err)
		}
	}
}

// write first writes the batch of a failed write, then the rows that wait now. Rows that arrive
// meanwhile are left for the next call, or a busy host might never return. Rows whose write failed
// are kept. The buffer then fills up and drops new rows, successes first.
func (w *writing) write(ctx context.Context) error {
	began := time.Now()
	wanted := w.historyWanted.Swap(false) // before the rows are taken, or the history could lack some that its reader recorded
	err := w.renew(ctx)
	if err == nil {
		err = w.writePending(ctx)
	}
	if err == nil {
		w.pending = w.take()
		err = w.writePending(ctx)
	}
	if err == nil {
		err = w.noteDrops(ctx)
	}
	if err == nil {
		if err = w.writeHistory(ctx, time.Now(), wanted); corrupt(err) {
			w.broken = err
		}
	}
	if err != nil {
		w.failed(err)
		w.historyWanted.CompareAndSwap(false, wanted)
	}
	w.noteWrite(began, err)
	return err
}

// noteWrite tells TroubleOf, and the calls of Record that wait for room, how a write has ended.
func (w *writing) noteWrite(began time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.taken, w.slow = w.pending.bytes(), time.Since(began) > roomWait
	if err == nil {
		w.trouble = Trouble{}
	} else {
		w.trouble = Trouble{err, cmp.Or(w.trouble.Since, began)}
	}
	if w.written != nil {
		close(w.written)
		w.written = nil
	}
}

// writeLast is the last write. It notes in the file that no row was left behind.
func (w *writing) writeLast(ctx context.Context) error {
	if err := w.write(ctx); err != nil {
		return err
	}
	return w.store.Load().changeAbout(ctx, func(a *About) { a.Open = false })
}

// noteDrops notes a gap if the buffer has dropped rows since the last call.
func (w *writing) noteDrops(ctx context.Context) error {
	now := time.Now()
	successes, others := w.Dropped()
	if successes+others > w.dropsNoted {
		if err := w.store.Load().changeAbout(ctx, func(a *About) { a.Note(Gap{Dropped, w.dropsNotedAt, now}) }); err != nil {
			return err
		}
	}
	w.dropsNoted, w.dropsNotedAt = successes+others, now
	return nil
}

func (w *writing) writePending(ctx context.Context) error {
	if w.pending.rows() == 0 {
		return nil
	}
	if err := w.add(ctx, w.pending); err != nil {
		return err
	}
	w.recovered()
	w.spare, w.pending = w.pending.emptied(), batch{}
	return nil
}

// take empties the buffer and returns its rows.
func (w *writing) take() batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := w.waiting
	w.waiting, w.spare = w.spare, batch{}
	w.taken = b.bytes()
	return b
}

// emptied returns a batch without rows that reuses b's memory, unless b was unusually large.
func (b batch) emptied() batch {
	var e batch
	if cap(b.successes) <= 4*batchRows {
		clear(b.successes)
		e.successes = b.successes[:0]
	}
	if cap(b.others) <= 4*batchRows {
		clear(b.others)
		e.others = b.others[:0]
	}
	return e
}

// add writes a batch. If the file turns out to be damaged, the batch goes into a new one.
func (w *writing) add(ctx context.Context, b batch) error {
	err := w.store.Load().add(ctx, b)
	if !corrupt(err) {
		return err
	}
	w.broken = err
	if err := w.renew(ctx); err != nil {
		return err
	}
	return w.store.Load().add(ctx, b)
}

// renew replaces a damaged file with a new one. If a step fails, for example because the disk is
// full, the next call continues there.
func (w *writing) renew(ctx context.Context) error {
	if w.broken != nil {
		if err := w.store.Load().close(); err != nil {
			w.log.Debug("close the damaged ledger", "error", err)
		}
		if err := w.setAside(w.broken); err != nil {
			return err
		}
		w.broken, w.missing = nil, true
	}
	if !w.missing {
		return nil
	}
	s, err := openStore(ctx, w.o.Path, false)
	if err != nil {
		return err
	}
	w.store.Store(s)
	w.missing = false
	return nil
}

// failed logs only the first of several failures in a row, since a full disk stays full.
func (w *writing) failed(err error) {
	if w.failing || errors.Is(err, context.Canceled) {
		return
	}
	w.failing = true
	w.log.Error("could not write to the ledger, retrying every second", "path", w.o.Path, "error", err)
}

func (w *writing) recovered() {
	if !w.failing {
		return
	}
	w.failing = false
	successes, others := w.Dropped()
	w.log.Info("writing to the ledger works again", "path", w.o.Path, "dropped_successes", successes, "dropped_others", others)
}

// reportDrops logs how many rows were dropped since the last report, at most once a minute.
func (w *writing) reportDrops(now time.Time) {
	successes, others := w.Dropped()
	newSuccesses := successes - w.reportedSuccesses
	newOthers := others - w.reportedOthers
	if newSuccesses+newOthers == 0 || now.Sub(w.reported) < reportDropsEvery {
		return
	}
	w.reported = now
	w.reportedSuccesses = successes
	w.reportedOthers = others
	if err := w.Ledger.Trouble().Err; err != nil {
		w.log.Error("the ledger could not write and dropped runs", "others", newOthers, "successes", newSuccesses, "error", err)
		return
	}
	if newOthers > 0 {
		w.log.Error("the ledger could not keep up and dropped runs that did not succeed", "others", newOthers, "successes", newSuccesses)
		return
	}
	w.log.Warn("the ledger could not keep up and dropped successful runs", "successes", newSuccesses)
}

// end counts the rows that can no longer be written, reports drops, and closes the file.
func (w *writing) end() error {
	for _, b := range []batch{w.pending, w.take()} {
		w.droppedSuccesses.Add(uint64(len(b.successes)))
		w.droppedOthers.Add(uint64(len(b.others)))
	}
	w.reported = time.Time{}
	w.reportDrops(time.Now())
	return w.store.Load().close()
}
