package syserr

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// The numbers are those of Windows. `make test-systems` tries the real table under Wine.
func TestTranslate(t *testing.T) {
	table := map[syscall.Errno]syscall.Errno{10061: syscall.ECONNREFUSED, 10060: syscall.ETIMEDOUT, 112: syscall.ENOSPC}
	socket := func(call string, errno syscall.Errno) error {
		return &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError(call, errno)}
	}
	for text, c := range map[string]struct {
		err  error
		want syscall.Errno
	}{
		"dial tcp: connect: connection refused":      {socket("connectex", 10061), syscall.ECONNREFUSED},
		"dial tcp: getsockopt: connection timed out": {socket("getsockopt", 10060), syscall.ETIMEDOUT},
		"write a.txt: " + syscall.ENOSPC.Error():     {&os.PathError{Op: "write", Path: "a.txt", Err: syscall.Errno(112)}, syscall.ENOSPC},
	} {
		got := translate(c.err, table)
		asNet, ok := errors.AsType[net.Error](got)
		if got.Error() != text || !errors.Is(got, c.want) || !ok || asNet.Timeout() != (c.want == syscall.ETIMEDOUT) {
			t.Errorf("%v becomes %#v, want %q", c.err, got, text)
		}
	}
	for _, err := range []error{nil, io.EOF, socket("connect", syscall.EACCES)} {
		if got := translate(err, table); got != err {
			t.Errorf("%v becomes %v, want it unchanged", err, got)
		}
	}
}

func TestRefusedConnection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	_, err = net.Dial("tcp", l.Addr().String())
	want := "dial tcp " + l.Addr().String() + ": connect: connection refused"
	if err = Portable(err); !errors.Is(err, syscall.ECONNREFUSED) || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
