package pool

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// pair returns two connected sockets. Their buffers are so small that a write takes several calls.
func pair(t *testing.T) (a, b *socket) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	open := func(fd int) *socket {
		f := os.NewFile(uintptr(fd), "socket")
		defer f.Close()
		c, err := net.FileConn(f)
		if err = errors.Join(err, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, 1)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return direct(c).(*socket)
	}
	return open(fds[0]), open(fds[1])
}

func TestSocketCarriesAll(t *testing.T) {
	a, b := pair(t)
	want := make([]byte, 20*buffer)
	rand.Read(want)
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		defer a.Close()
		for part := range slices.Chunk(want, buffer) {
			if n, err := a.Write(part); n != len(part) || err != nil {
				t.Errorf("wrote %d bytes: %v", n, err)
			}
		}
	})
	if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, want) {
		t.Errorf("read %d bytes, which differ: %v", len(got), err)
	}
	b.Close()
}

func TestSocketErrors(t *testing.T) {
	a, b := pair(t)
	want := func(call func([]byte) (int, error), want error) {
		t.Helper()
		if _, err := call([]byte{0}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	if err := b.SetReadDeadline(time.Now().Add(time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	want(b.Read, os.ErrDeadlineExceeded)
	want(a.Write, nil)
	b.Close() // with an unread byte
	want(b.Read, net.ErrClosed)
	want(a.Read, syscall.ECONNRESET)
	want(a.Read, io.EOF)
	want(a.Write, syscall.EPIPE)
}
