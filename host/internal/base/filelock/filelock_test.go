package filelock

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// holdVariable makes the test binary hold the lock that it names, until its input ends.
const holdVariable = "GUESTHAND_TEST_HOLD_LOCK"

func TestMain(m *testing.M) {
	path := os.Getenv(holdVariable)
	if path == "" {
		os.Exit(m.Run())
	}
	_, err := Acquire(context.Background(), path)
	fmt.Println(err)
	io.Copy(io.Discard, os.Stdin)
}

func mustAcquire(t *testing.T, path string) (release func()) {
	t.Helper()
	release, err := Acquire(t.Context(), path)
	if err != nil {
		t.Fatalf("Acquire() = %v, want the lock", err)
	}
	return release
}

func TestOneHolderAtATime(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	var holders atomic.Int32
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 200 {
				release, err := Acquire(t.Context(), filepath.Join(dir, "lock"))
				if err != nil {
					t.Error(err)
					return
				}
				holders.Add(1)
				runtime.Gosched()
				if others := holders.Add(-1); others > 0 {
					t.Errorf("%d others hold the lock too", others)
				}
				release()
			}
		})
	}
	all.Wait()
	if left, err := os.ReadDir(dir); err != nil || (len(left) > 0 && runtime.GOOS != "windows") {
		t.Errorf("the folder has %v, %v; want no file", left, err)
	}
}

func TestKilledHolderFreesTheLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	holder := exec.CommandContext(t.Context(), os.Args[0])
	holder.Env = append(os.Environ(), holdVariable+"="+path)
	_, inErr := holder.StdinPipe()
	out, outErr := holder.StdoutPipe()
	if err := errors.Join(inErr, outErr, holder.Start()); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "<nil>\n" {
		t.Fatalf("the holder printed %q, %v; want no error", line, err)
	}
	if _, _, err := try(path); !errors.Is(err, errHeld) {
		t.Errorf("try() beside a holder = %v, want %v", err, errHeld)
	}
	if err := holder.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	mustAcquire(t, path)()
	holder.Wait() // it was killed
}

func TestWaitsOnlyForAHolderThatLives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "lock")
		release := mustAcquire(t, path)
		ctx, cancel := context.WithTimeout(t.Context(), 3*stalledAfter)
		defer cancel()
		if _, err := Acquire(ctx, path); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Acquire() beside a living holder = %v, want the end of the context", err)
		}
		release()

		stopped, _, err := try(path)
		if err != nil {
			t.Fatal(err)
		}
		defer stopped.Close()
		if _, err := Acquire(t.Context(), path); !errors.Is(err, ErrStalled) {
			t.Errorf("Acquire() beside a stopped holder = %v, want %v", err, ErrStalled)
		}
	})
}
