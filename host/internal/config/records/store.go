// Package records keeps recorded runs in files, and compares them with what another module does with the same
// messages.
//
// Each job has a directory with files of JSON lines, one run a line, oldest first. When the files are too large or too
// old, the oldest ones are deleted.
package records

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/redact"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

// Run is a stored run.
type Run struct {
	Version  int
	RunID    string
	Redacted []string // names of headers and fields whose values were replaced
	engine.Record
}

// version is the format of Run.
const version = 1

// runID names a run. It follows from its random seed, so it is unique.
func runID(r *engine.Record) string {
	id := r.Seed
	if n := len(r.Resumes); n > 1 { // all runs of a durable message have the same seed
		sum := sha256.Sum256(fmt.Append(nil, id, r.Resumes[n-1].Deadline))
		id = sum[:]
	}
	return hex.EncodeToString(id[:min(6, len(id))])
}

// Bounds of what waits for the writer. Runs over them are not kept.
const (
	maxWaiting      = 1000
	maxWaitingBytes = 64 << 20
)

const (
	pruneEvery = time.Minute
	// parts is how many files a job's directory may have, about. The oldest is deleted as a whole.
	parts = 8
)

// Options configures a Store.
type Options struct {
	Dir string // is created with the first run
	// Handler returns the settings of a job, which say for how long its runs are kept.
	Handler func(job string) config.Handler
	Logger  *slog.Logger
	Probe   *probe.Probe // may be nil
	// Hold counts the bytes that wait for the disk against the host's memory for messages. A negative number gives them back. It may
	// be nil.
	Hold func(bytes int64)
}

// Store writes runs to the files below a directory. Its methods may be called concurrently.
type Store struct {
	o       Options
	queue   chan item
	waiting atomic.Int64 // bytes in queue
	dropped atomic.Int64
	close   sync.Once
	closing chan struct{}
	done    chan struct{}
	files   map[string]*file // by job; only the writer uses it
}

type item struct {
	record  *engine.Record
	handler config.Handler
}

// Dir returns the directory of the records.
func Dir(c *config.Config) string { return filepath.Join(c.Data, "records") }

// Open returns a store that writes below o.Dir.
func Open(o Options) *Store {
	if o.Hold == nil {
		o.Hold = func(int64) {}
	}
	s := &Store{o: o, queue: make(chan item, maxWaiting), closing: make(chan struct{}), done: make(chan struct{}), files: map[string]*file{}}
	go s.write()
	return s
}

// Add stores a run of a handler. It does not wait: if the disk is too slow, the run is dropped, and the log says so.
// The caller must not change the record afterwards.
func (s *Store) Add(r *engine.Record, h config.Handler) {
	size := sizeOf(r)
	if s.waiting.Add(size) <= maxWaitingBytes {
		select {
		case s.queue <- item{r, h}:
			s.o.Hold(size)
			return
		default:
		}
	}
	s.waiting.Add(-size)
	s.dropped.Add(1)
}

// sizeOf returns about how many bytes a record takes. Only the engine's own records know that.
func sizeOf(r *engine.Record) int64 { return int64(max(r.Size(), len(r.Payload))) }

// Close writes what is waiting. Add must not be called afterwards.
func (s *Store) Close() {
	s.close.Do(func() { close(s.closing) })
	<-s.done
}

func (s *Store) write() {
	defer close(s.done)
	tick := time.NewTicker(pruneEvery)
	defer tick.Stop()
	s.pruneAll()
	for {
		select {
		case i := <-s.queue:
			s.add(i)
		case <-tick.C:
			s.pruneAll()
			if n := s.dropped.Swap(0); n > 0 {
				s.o.Logger.Warn("dropped recorded runs, because the disk is too slow", "runs", n)
			}
		case <-s.closing:
			for len(s.queue) > 0 {
				s.add(<-s.queue)
			}
			for _, f := range s.files {
				f.Close()
			}
			return
		}
	}
}

func (s *Store) add(i item) {
	size := sizeOf(i.record)
	defer s.waiting.Add(-size)
	defer s.o.Hold(-size)
	run := &Run{Version: version, RunID: runID(i.record), Redacted: i.handler.Redacted(), Record: *i.record}
	redact.New(run.Redacted, i.handler.Secrets, i.handler.Injected()).Redact(&run.Record)
	line, err := json.Marshal(run)
	if err == nil {
		err = s.append(run.Job, append(line, '\n'), i.handler.Record)
	}
	if err != nil {
		s.o.Logger.Warn("could not store a recorded run", logkey.Job, run.Job, logkey.ID, run.ID, logkey.Error, err)
	}
}

// file is the one that a job's runs are appended to.
type file struct {
	*os.File
	size  int64
	began time.Time
}

func (s *Store) append(job string, line []byte, o *config.Record) error {
	f := s.files[job]
	if f != nil && (f.size+int64(len(line)) > o.Max/parts || time.Since(f.began) > o.Keep/parts) {
		f.Close()
		f = nil
	}
	if f == nil {
		dir := filepath.Join(s.o.Dir, job)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		now := time.Now()
		name := filepath.Join(dir, fmt.Sprintf("%020d.jsonl", now.UnixNano()))
		created, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			delete(s.files, job)
			return err
		}
		f = &file{File: created, began: now}
		s.files[job] = f
		if _, err := s.prune(dir, name, o.Max-o.Max/parts, now.Add(-o.Keep)); err != nil {
			return err
		}
	}
	n, err := f.Write(line)
	f.size += int64(n)
	return err
}

// pruneAll deletes old files. Jobs that are no longer recorded have the default limits.
func (s *Store) pruneAll() {
	jobs, err := os.ReadDir(s.o.Dir)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			s.o.Logger.Warn("could not look for old recorded runs", logkey.Error, err)
		}
		return
	}
	var fullest, bound int64 // of the job that is closest to its bound
	for _, j := range jobs {
		o := s.o.Handler(j.Name()).Record
		if o == nil {
			o = config.DefaultRecord()
		}
		open := ""
		if f := s.files[j.Name()]; f != nil && time.Since(f.began) < o.Keep {
			open = f.Name()
		} else if f != nil {
			f.Close()
			delete(s.files, j.Name())
		}
		left, err := s.prune(filepath.Join(s.o.Dir, j.Name()), open, o.Max, time.Now().Add(-o.Keep))
		if err != nil {
			s.o.Logger.Warn("could not delete old recorded runs", logkey.Job, j.Name(), logkey.Error, err)
		}
		if float64(left)*float64(bound) >= float64(fullest)*float64(o.Max) {
			fullest, bound = left, o.Max
		}
	}
	s.o.Probe.Set(fullest, bound)
}

// prune deletes the files that were last written before a time, and then the oldest ones until the rest is at most
// limit bytes. It keeps the file that is open, and returns the bytes that are left.
func (s *Store) prune(dir, open string, limit int64, before time.Time) (total int64, err error) {
	entries, err := os.ReadDir(dir) // by name, so oldest first
	if err != nil {
		return 0, err
	}
	infos := make([]fs.FileInfo, 0, len(entries))
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			return total, err
		}
		total += info.Size()
		infos = append(infos, info)
	}
	for _, info := range infos {
		name := filepath.Join(dir, info.Name())
		expired := info.ModTime().Before(before)
		if name == open || (total <= limit && !expired) {
			continue
		}
		lost := 0
		if !expired {
			lost = countRuns(name)
		}
		if err := os.Remove(name); err != nil {
			return total, err
		}
		s.o.Probe.Dropped(lost)
		total -= info.Size()
	}
	return total, nil
}

// countRuns counts the runs in a file. It stops at an error, because a damaged file must be deleted too.
func countRuns(name string) (n int) {
	f, err := os.Open(name)
	if err != nil {
		return 0
	}
	defer f.Close()
	for buffer := make([]byte, 64<<10); err == nil; {
		var size int
		size, err = f.Read(buffer)
		n += bytes.Count(buffer[:size], []byte{'\n'})
	}
	return n
}
