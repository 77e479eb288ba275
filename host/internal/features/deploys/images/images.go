// Package images keeps the memory images of started handlers on the host's disk, so that an idle handler wakes without a start.
//
// The store only saves work. Whatever goes wrong with a file, the handler is started instead. images.go has the store and its
// bounds, file.go the encryption of a file, and settings.go the table [images].
package images

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/disk"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/perms"
)

const (
	extension = ".image"
	// An image may take at most a largestShare of the store. A customer that holds more loses its images first.
	largestShare = 4
	// The images leave a tenth of the disk free, or maxReserve if that is less. Messages and the ledger need that room more.
	maxReserve = 2 << 30
	sweepEvery = 15 * time.Second
)

// Options configures a Store.
type Options struct {
	Dir string
	Settings
	// Key lets images outlast the process. It is nil if they must not. They count only for the same Program.
	Key     []byte
	Program string
	Log     *slog.Logger
	// Dropped counts the images that are deleted to make room. It may be nil.
	Dropped func(n int)
}

// Store implements engine.Images. Its methods may be called concurrently.
type Store struct {
	o       Options
	key     []byte
	space   func(dir string) (disk.Space, error)
	warning rate.Sometimes

	mu        sync.Mutex
	entries   map[string]*entry // by job
	customers map[string]int64  // the bytes of their entries
	used      int64             // the bytes of all entries, and of the files that are being written
}

type entry struct {
	customer   string // "" for the operator's jobs, and for a file from before the restart that has not been replaced
	size       int64
	made, used time.Time
}

// Open finds the images that have outlasted the last process, and deletes all other files in the folder.
func Open(o Options) *Store {
	s := &Store{o: o, key: o.Key, space: disk.Measure, warning: rate.Sometimes{Interval: time.Minute},
		entries: map[string]*entry{}, customers: map[string]int64{}}
	if s.key == nil {
		s.key = []byte(rand.Text() + rand.Text())
	}
	files, err := os.ReadDir(o.Dir)
	s.warnOf(err)
	for _, f := range files {
		job, isImage := strings.CutSuffix(f.Name(), extension)
		if info, err := f.Info(); err == nil && isImage && o.Key != nil && info.Mode().IsRegular() {
			s.entries[job] = &entry{size: info.Size(), made: info.ModTime(), used: info.ModTime()}
			s.used += info.Size()
		} else {
			s.warnOf(os.RemoveAll(filepath.Join(o.Dir, f.Name())))
		}
	}
	return s
}

func (s *Store) path(job string) string { return filepath.Join(s.o.Dir, job+extension) }

func (s *Store) warnOf(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.warning.Do(func() {
			s.o.Log.Warn("could not use the folder of images; handlers without one start when they wake", logkey.Error, err)
		})
	}
}

// Get implements engine.Images. It deletes an image that cannot be used, because the image may hold a replaced secret.
func (s *Store) Get(job string, about []byte, read func(io.Reader) error) bool {
	s.mu.Lock()
	e := s.entries[job]
	s.mu.Unlock()
	if e == nil {
		return false
	}
	err := s.read(job, about, read)
	if err != nil {
		s.o.Log.Debug("the stored image is not used", logkey.Job, job, logkey.Reason, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e.used = time.Now()
	if err != nil && s.entries[job] == e {
		s.removeLocked(job)
	}
	return err == nil
}

func (s *Store) read(job string, about []byte, read func(io.Reader) error) error {
	f, err := os.Open(s.path(job))
	if err != nil {
		return err
	}
	defer f.Close()
	r, made, err := newReader(f, s.key, s.purpose(job, about))
	if err != nil {
		return err
	}
	if time.Since(made).Abs() > s.o.Keep { // the clock may have been set back
		return errors.New("it is too old")
	}
	return read(r)
}

// Put implements engine.Images.
func (s *Store) Put(job, customer string, about []byte, size int64, write func(io.Writer) error) {
	e := &entry{customer: customer, size: fileSize(size), made: time.Now(), used: time.Now()}
	if s.o.Keep == 0 {
		return
	}
	if !s.reserve(job, e.size) {
		s.o.Log.Debug("the image is not stored, for lack of room", logkey.Job, job, "size", e.size)
		return
	}
	file, err := s.write(s.purpose(job, about), e.made, write)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.removeLocked(job) // another load may have been faster
		err = os.Rename(file, s.path(job))
	}
	if err != nil {
		s.used -= e.size
		s.warnOf(err)
		s.warnOf(os.Remove(file))
		return
	}
	s.entries[job] = e
	s.hold(customer, e.size)
}

// write returns the name of its file, also after an error. It needs no sync, because a file that a crash has cut is not used.
func (s *Store) write(purpose string, made time.Time, write func(io.Writer) error) (file string, err error) {
	if _, err := perms.PrivateDir(s.o.Dir); err != nil {
		return "", err
	}
	f, err := os.CreateTemp(s.o.Dir, "*.part")
	if err != nil {
		return "", err
	}
	w, err := newWriter(f, s.key, purpose, made)
	if err == nil {
		err = errors.Join(write(w), w.flush())
	}
	return f.Name(), errors.Join(err, f.Close())
}

// reserve deletes the job's image, and counts size more bytes if it can make room for them.
func (s *Store) reserve(job string, size int64) bool {
	spare := s.spare()
	s.mu.Lock()
	defer s.mu.Unlock()
	bound := min(s.o.Max, s.used+spare)
	s.removeLocked(job)
	if size > min(bound, s.o.Max/largestShare) || !s.shrinkLocked(bound-size) {
		return false
	}
	s.used += size
	return true
}

// spare returns how many more bytes the images may take of the disk. It is negative if they must give some back.
func (s *Store) spare() int64 {
	space, err := s.space(filepath.Dir(s.o.Dir))
	if err != nil { // a write then finds out whether there is room
		return s.o.Max
	}
	return space.Free - min(space.Total/10, maxReserve)
}

// shrinkLocked deletes images until they take at most bound bytes, and reports whether that was possible.
func (s *Store) shrinkLocked(bound int64) bool {
	for s.used > bound && len(s.entries) > 0 {
		var victim string
		var worst *entry
		hoards := func(e *entry) bool { return s.customers[e.customer] > s.o.Max/largestShare }
		for job, e := range s.entries {
			if worst == nil || (hoards(e) && !hoards(worst)) || (hoards(e) == hoards(worst) && e.used.Before(worst.used)) {
				victim, worst = job, e
			}
		}
		s.removeLocked(victim)
		if s.o.Dropped != nil {
			s.o.Dropped(1)
		}
	}
	return s.used <= bound
}

func (s *Store) hold(customer string, more int64) {
	if s.customers[customer] += more; s.customers[customer] == 0 || customer == "" {
		delete(s.customers, customer)
	}
}

// Remove deletes the image of a job.
func (s *Store) Remove(job string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeLocked(job)
}

func (s *Store) removeLocked(job string) {
	if e := s.entries[job]; e != nil {
		delete(s.entries, job)
		s.used -= e.size
		s.hold(e.customer, -e.size)
		s.warnOf(os.Remove(s.path(job)))
	}
}

// Used returns how many bytes the images take.
func (s *Store) Used() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// Run sweeps until ctx ends. exists reports whether a job has a handler, or is about to get one.
func (s *Store) Run(ctx context.Context, exists func(job string) bool) {
	for now := range clock.Every(ctx, sweepEvery) {
		s.sweep(now, exists)
	}
}

// sweep deletes the images that are too old or have no handler, and gives room back to a disk that others have filled.
func (s *Store) sweep(now time.Time, exists func(job string) bool) {
	s.mu.Lock()
	all := maps.Clone(s.entries)
	s.mu.Unlock()
	maps.DeleteFunc(all, func(job string, e *entry) bool { return now.Sub(e.made) <= s.o.Keep && exists(job) })
	for job, e := range all {
		s.mu.Lock()
		if s.entries[job] == e {
			s.removeLocked(job)
		}
		s.mu.Unlock()
	}
	spare := s.spare()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shrinkLocked(min(s.o.Max, s.used+spare))
}

// Close deletes the images if no other process can read them. It follows the last Put.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for job := range s.entries {
		if s.o.Key == nil {
			s.removeLocked(job)
		}
	}
}
