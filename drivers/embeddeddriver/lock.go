package embeddeddriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// lockRetry is the time between two attempts to take a lock.
const lockRetry = 50 * time.Millisecond

// errLocked: another process has the lock.
var errLocked = errors.New("locked")

// InUseError says that another process uses the store.
type InUseError struct {
	Dir string
	PID int // 0: unknown
}

func (e *InUseError) Error() string {
	who := "another process"
	if e.PID != 0 {
		who = fmt.Sprintf("process %d", e.PID)
	}
	return fmt.Sprintf("store %s is in use by %s; stop it, or give each its own dir", e.Dir, who)
}

// lock guards the store. The server does not do that itself, and two servers would destroy the store.
type lock struct{ f *os.File }

// acquire takes the lock. It waits at most that long for another process to release it, and logs that it waits.
func acquire(ctx context.Context, dir string, wait time.Duration, log *slog.Logger) (*lock, error) {
	path := filepath.Join(dir, lockFile)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	end := time.Now().Add(wait)
	for first := true; ; first = false {
		err := lockExclusive(f)
		if err == nil {
			if err = writePID(dir); err != nil {
				return nil, errors.Join(err, unlock(f), f.Close())
			}
			return &lock{f}, nil
		}
		if !errors.Is(err, errLocked) {
			return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
		}
		if !time.Now().Before(end) {
			return nil, errors.Join(inUse(dir), f.Close())
		}
		if first {
			log.Warn("the store is in use: waiting for its process to end", "dir", dir, "process",
				inUse(dir).PID, "at_most", wait)
		}
		if !connect.Sleep(ctx, lockRetry) {
			return nil, errors.Join(inUse(dir), ctx.Err(), f.Close())
		}
	}
}

func inUse(dir string) *InUseError {
	e := &InUseError{Dir: dir}
	if b, err := os.ReadFile(filepath.Join(dir, pidFile)); err == nil {
		pid, _, _ := strings.Cut(string(b), "\n")
		e.PID, _ = strconv.Atoi(pid) // 0 if the file is only half written
	}
	return e
}

// pidFile is a separate file because some systems do not let others read a locked file. Its second line names the shadow that the process
// keeps.
const pidFile = "guesthand.pid"

// writePID first removes the shadow if the last process has not kept it, as 0.8.0 after a rollback. It would bring back an old state.
func writePID(dir string) error {
	p := filepath.Join(dir, pidFile)
	last, err := readIfThere(p)
	if lines := strings.Fields(string(last)); len(lines) > 0 && !slices.Contains(lines, shadowDir) {
		if _, notPID := strconv.Atoi(lines[0]); notPID == nil {
			err = os.RemoveAll(filepath.Join(dir, shadowDir))
		}
	}
	if err == nil {
		err = writeSynced(p, fmt.Appendf(nil, "%d\n%s\n", os.Getpid(), shadowDir))
	}
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	return nil
}

func (l *lock) release() error {
	if l == nil || l.f == nil {
		return nil
	}
	f := l.f
	l.f = nil
	return errors.Join(unlock(f), f.Close())
}
