package plugindir

import (
	"cmp"
	"context"
	"os"
	"time"

	"github.com/fsnotify/fsnotify"
)

// settle is how long file events are collected before a scan. Copying a file causes thousands.
const settle = 50 * time.Millisecond

// Run watches the directory until ctx ends. Then it waits for running loads and returns nil.
func (d *Directory) Run(ctx context.Context) error {
	w := &watch{}
	if !d.o.AssignedOnly {
		w = newWatch(d.o.Dir)
	}
	defer w.close()
	defer d.waitIdle()
	var (
		timer  = time.NewTimer(0)
		soon   = true // the timer is set for a scan after an event
		failed string
		next   time.Duration
		ended  <-chan struct{}
	)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.events():
			if !soon {
				soon = true
				timer.Reset(settle)
			}
			continue
		case <-w.errors(): // events were lost
			soon = true
			timer.Reset(0)
			continue
		case <-ended:
			next, ended = d.launch(ctx)
			if !soon {
				timer.Reset(next)
			}
			continue
		case <-timer.C:
			w.follow()
			failed = d.rescan(failed)
		}
		soon = false
		next, ended = d.launch(ctx)
		timer.Reset(next)
	}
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
