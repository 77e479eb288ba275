package plugindir

import (
	"cmp"
	"context"
	"os"
	"sync"
	"time"

	"github.com/fsnotify/fsnotify"
)

// settle is how long file events are collected before a scan. Copying a file causes thousands.
const settle = 50 * time.Millisecond

// Run watches the directory until ctx ends. Then it waits for running loads and returns nil.
func (d *Directory) Run(ctx context.Context) error {
	w := &watch{}
	if !d.o.AssignedOnly && !d.o.Polled {
		w = newWatch(d.o.Dir)
	}
	defer w.close()
	defer d.waitIdle()
	if d.o.OnDemand {
		var tending sync.WaitGroup
		defer tending.Wait()
		tending.Go(func() { d.tend(ctx) })
	}
	// The first scan needs no timer. In synctest, Go's race detector can crash if two goroutines select on timers that are due at once.
	first := make(chan time.Time)
	close(first)
	var (
		due    = (<-chan time.Time)(first)
		timer  = time.NewTimer(time.Hour)
		scanAt = time.Now() // when the timer ends; nothing puts that off, so that a stream of loads delays no scan
		failed string
		again  = time.NewTimer(time.Hour)
		next   outlook
	)
	defer timer.Stop()
	defer again.Stop()
	scanWithin := func(wait time.Duration) {
		if at := time.Now().Add(wait); scanAt.IsZero() || at.Before(scanAt) {
			scanAt = at
			timer.Reset(wait)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.events():
			scanWithin(settle + d.scanRest())
			continue
		case <-w.errors(): // events were lost
			scanWithin(d.scanRest())
			continue
		case <-next.changed:
		case <-again.C:
		case <-due:
			due, scanAt = timer.C, time.Time{}
			w.follow()
			failed = d.rescan(failed)
		}
		next = d.launch(ctx)
		again.Reset(next.launch)
		scanWithin(max(next.scan, d.scanRest()))
	}
}

// scanRest returns the least time between two scans, so that they take at most a fifth of a processor while thousands of files arrive.
func (d *Directory) scanRest() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return min(4*d.scanTook, d.o.Poll)
}

// Load tries every file in the directory once and returns. Call it before Run if handlers must be
// ready first.
func (d *Directory) Load(ctx context.Context) error {
	loading, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- d.Run(loading) }()
	d.Wait(ctx)
	stop()
	return cmp.Or(<-ended, ctx.Err())
}

// rescan scans the directory. Repeated errors are logged once. While the directory cannot be read,
// loaded handlers stay: an unreachable network mount has not lost its files.
func (d *Directory) rescan(failed string) string {
	began := time.Now()
	err := d.scan(false)
	d.mu.Lock()
	d.scanTook = time.Since(began)
	d.mu.Unlock()
	if err == nil {
		if failed != "" {
			d.o.Logger.Info("plugin directory is readable again", "dir", d.o.Dir)
		}
		return ""
	}
	if text := err.Error(); text != failed {
		d.o.Logger.Error("could not read the plugin directory, loaded plugins keep serving", "error", err)
	}
	return err.Error()
}

// watch receives file events, if the system has them. They only make the next scan come sooner, so
// it ignores all errors.
type watch struct {
	dir     string
	watcher *fsnotify.Watcher // nil: there are no events
	at      os.FileInfo       // the directory that is being watched
}

func newWatch(dir string) *watch {
	w := &watch{dir: dir}
	if fw, err := fsnotify.NewWatcher(); err == nil {
		w.watcher = fw
	}
	w.follow()
	return w
}

// follow watches the directory at the path, which may have been replaced by a new one.
func (w *watch) follow() {
	if w.watcher == nil {
		return
	}
	fi, err := os.Stat(w.dir)
	if err != nil || (w.at != nil && os.SameFile(fi, w.at)) {
		return
	}
	if w.at != nil {
		_ = w.watcher.Remove(w.dir) // the watch may have ended with the old directory
	}
	w.at = nil
	if w.watcher.Add(w.dir) == nil {
		w.at = fi
	}
}

func (w *watch) events() <-chan fsnotify.Event {
	if w.watcher == nil {
		return nil
	}
	return w.watcher.Events
}

func (w *watch) errors() <-chan error {
	if w.watcher == nil {
		return nil
	}
	return w.watcher.Errors
}

func (w *watch) close() {
	if w.watcher != nil {
		_ = w.watcher.Close() // nothing depends on it
	}
}
