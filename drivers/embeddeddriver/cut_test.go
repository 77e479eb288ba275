//go:build unix

package embeddeddriver

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// ImitatedDisk knows which bytes of a store were synced, and imitates a power cut from that. As on a file system with a journal, all
// names outlast the cut.
type ImitatedDisk struct {
	Dir string

	mu      sync.Mutex
	synced  map[uint64]int64 // by inode: the size at the last sync
	held    []*os.File       // so that no inode is used again
	syncs   int
	failure error
	noLinks bool
}

var imitated sync.Map // the *ImitatedDisk of each test

func diskOf(path string) *ImitatedDisk {
	for k := range imitated.Range {
		if disk := k.(*ImitatedDisk); strings.HasPrefix(path, disk.Dir+"/") {
			return disk
		}
	}
	return nil
}

func init() {
	flush = func(f *os.File) error {
		if disk := diskOf(f.Name()); disk != nil {
			return disk.flush(f)
		}
		return f.Sync()
	}
	hardLink = func(from, to string) error {
		if disk := diskOf(to); disk != nil && disk.noLinks {
			return syscall.EPERM
		}
		return os.Link(from, to)
	}
}

func inode(info fs.FileInfo) uint64 { return uint64(info.Sys().(*syscall.Stat_t).Ino) }

func NewImitatedDisk(t *testing.T) *ImitatedDisk {
	disk := &ImitatedDisk{Dir: t.TempDir(), synced: map[uint64]int64{}}
	imitated.Store(disk, nil)
	t.Cleanup(func() {
		imitated.Delete(disk)
		for _, f := range disk.held {
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		}
	})
	return disk
}

func (k *ImitatedDisk) flush(f *os.File) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	info, err := f.Stat()
	if err != nil || k.failure != nil || info.IsDir() {
		return errors.Join(err, k.failure)
	}
	if _, known := k.synced[inode(info)]; !known {
		held, err := os.Open(f.Name())
		if err != nil {
			return err
		}
		k.held = append(k.held, held)
	}
	k.synced[inode(info)] = info.Size()
	k.syncs++
	return nil
}

// Fail makes each sync fail, or with nil succeed again.
func (k *ImitatedDisk) Fail(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.failure = err
}

// RefuseLinks must be called before the store is opened.
func (k *ImitatedDisk) RefuseLinks() { k.noLinks = true }

// Syncs returns how often a file was synced.
func (k *ImitatedDisk) Syncs() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.syncs
}

// Cut returns a copy of the store, which has zeros in place of all bytes that were not synced. Files whose path has one of the texts in
// written are whole, because the kernel has happened to write them.
func (k *ImitatedDisk) Cut(t *testing.T, written ...string) (dir string) {
	t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	dir = t.TempDir()
	copies := map[uint64]string{}
	err := filepath.WalkDir(k.Dir, func(path string, e fs.DirEntry, err error) error {
		to := filepath.Join(dir, strings.TrimPrefix(path, k.Dir))
		var info fs.FileInfo
		var data []byte
		if err == nil {
			info, err = e.Info()
		}
		if err == nil && !e.IsDir() {
			data, err = os.ReadFile(path)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // a temporary file of the server
			return nil
		case err != nil:
			return err
		case e.IsDir():
			return os.MkdirAll(to, 0o700)
		case copies[inode(info)] != "" && k.synced[inode(info)] > 0:
			return os.Link(copies[inode(info)], to)
		}
		copies[inode(info)] = to
		whole := false
		for _, text := range written {
			whole = whole || strings.Contains(strings.TrimPrefix(path, k.Dir), text)
		}
		if !whole {
			clear(data[min(int(k.synced[inode(info)]), len(data)):])
		}
		return os.WriteFile(to, data, 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// EndPeriodicSync leaves only the syncs that a caller waits for.
func (d *Driver) EndPeriodicSync() { d.shadow.end() }

// SyncAll is one turn of the periodic sync.
func (d *Driver) SyncAll(t *testing.T) {
	t.Helper()
	if err := d.shadow.syncAll(t.Context(), true); err != nil {
		t.Fatal(err)
	}
}

// SyncMessages is what a write waits for.
func (d *Driver) SyncMessages(t *testing.T, stream string) error {
	return d.shadow.SyncMessages(t.Context(), stream)
}

// SyncsEachWrite reports whether the server does that.
func (d *Driver) SyncsEachWrite() bool { return d.server.Load().JetStreamConfig().SyncAlways }

// StoreDir returns the directory of the store.
func (d *Driver) StoreDir() string { return d.o.Dir }
