// Package filelock lets processes take turns at work that only one of them needs to do. The system frees the lock of a
// process that dies. A holder that is only stopped, for example with Ctrl-Z, is found out because it no longer touches its file.
package filelock

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

const (
	// touchEvery is how often the holder changes the time of its file.
	touchEvery = time.Second
	// stalledAfter is how long others wait for that change.
	stalledAfter = 15 * time.Second
	// askEvery is how often they try the lock. A blocking call could not be cancelled.
	askEvery = 25 * time.Millisecond
)

// ErrStalled means that the holder of a lock has shown no sign of life for a while.
var ErrStalled = errors.New("the process that holds the lock stands still")

var errHeld = errors.New("the lock is held")

// Acquire waits for the lock that a file stands for, and creates the file and its folder. The caller must call release,
// which deletes the file. The error is ErrStalled, that of ctx, or says why this place has no locks.
func Acquire(ctx context.Context, path string) (release func(), err error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	var touched time.Time // only compared with itself, so the clocks need not agree
	alive := time.Now()
	for {
		f, info, err := try(path)
		switch {
		case err == nil:
			return hold(f), nil
		case !errors.Is(err, errHeld):
			return nil, err
		case !info.ModTime().Equal(touched):
			touched = info.ModTime()
			alive = time.Now()
		case time.Since(alive) > stalledAfter:
			return nil, ErrStalled
		}
		if !clock.Sleep(ctx, askEvery) {
			return nil, ctx.Err()
		}
	}
}

// try returns the locked file, or errHeld and the file's state.
func try(path string) (*os.File, fs.FileInfo, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil {
		err = lock(f)
	}
	if err == nil {
		if now, gone := os.Stat(path); gone == nil && os.SameFile(info, now) {
			return f, info, nil
		}
		err = errHeld // the last holder has deleted this file, and another process may hold its successor
	}
	return nil, info, errors.Join(err, f.Close())
}

// hold touches a locked file until release. It ignores errors: at worst another process stops waiting, or a file is left
// for the next holder.
func hold(f *os.File) (release func()) {
	done := make(chan struct{})
	var touching sync.WaitGroup
	touching.Go(func() {
		tick := time.NewTicker(touchEvery)
		defer tick.Stop()
		for {
			select {
			case now := <-tick.C:
				_ = os.Chtimes(f.Name(), now, now)
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		touching.Wait()
		removed := os.Remove(f.Name()) == nil
		_ = f.Close()
		if !removed { // Windows deletes no open file
			_ = os.Remove(f.Name())
		}
	}
}
