//go:build linux

package tcp_test

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

func (r *run) deliver() string {
	if err := r.session.(capability.Deliverer).Deliver(); err != nil {
		return err.Error()
	}
	return ""
}

// stalled returns a run that has written more than its server's system takes, and the server's end of the connection.
func stalled(t *testing.T, s drivers.Settings) (*run, *net.TCPConn) {
	l, address, _ := silent(t)
	r := begin(t, address, s)
	r.want("connect", "", "", "")
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	for range 6 {
		r.want("write", strings.Repeat("x", 64<<10), "", "")
	}
	return r, server.(*net.TCPConn)
}

func TestWaitForDeliveryIsBounded(t *testing.T) {
	r, _ := stalled(t, drivers.Settings{"timeout": time.Second})
	if got := r.deliver(); !strings.HasSuffix(got, "the server has taken none for 1s (tcp.timeout)") {
		t.Errorf("Deliver() = %q, want the server's silence", got)
	}
}

func TestClosedConnectionStillDelivers(t *testing.T) {
	r, server := stalled(t, drivers.Settings{})
	r.want("shutdown", "", "", "")
	r.want("close", "", "", "")
	got := make(chan int64)
	go func() {
		io.WriteString(server, "hello") // a closed socket would answer with a reset
		n, _ := io.Copy(io.Discard, server)
		got <- n
	}()
	if lost, n := r.deliver(), <-got; lost != "" || n != 6*64<<10 {
		t.Errorf("Deliver() = %q after %d bytes, want no error and all bytes", lost, n)
	}
}

func TestLossCountsUnlessTheHandlerKnows(t *testing.T) {
	for calls, isLost := range map[string]bool{
		"": true, "close": true, "read": false, "read unseen": true, "read unseen close": true, "read unseen close connect": false,
		"close connect": true,
	} {
		r, server := stalled(t, drivers.Settings{})
		server.Close() // with unread bytes, that is a reset
		for verb := range strings.FieldsSeq(calls) {
			r.call(verb, "")
		}
		if got := r.deliver(); (got != "") != isLost || (isLost && !strings.HasSuffix(got, "have not arrived: connection reset by peer")) {
			t.Errorf("after %q, Deliver() = %q, want an error: %t", calls, got, isLost)
		}
	}
}

// Guests take the end of the stream for a confirmation.
func TestEndOfStreamWithoutTheBytesIsAnError(t *testing.T) {
	l, address, _ := silent(t)
	r := begin(t, address, drivers.Settings{})
	r.want("connect", "", "", "")
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	server.Close()
	r.want("write", "QUIT\r\n", "", "")
	r.want("read", "", "ECONNRESET", "reset by peer")
	if got := r.deliver(); got != "" {
		t.Errorf("Deliver() = %q after the guest has seen the error, want none", got)
	}
}

// A server that closes its socket with unread bytes resets the connection, and may not have acknowledged the bytes that it has read.
func TestAnUnreadAlertOfTLSIsNoLoss(t *testing.T) {
	alert := "\x17\x03\x03\x00\x13" + strings.Repeat("a", 19)
	l, address, _ := silent(t)
	r := begin(t, address, drivers.Settings{})
	r.want("connect", "", "", "")
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	const rounds = 20 // after a few answers, the server's system delays its acknowledgements
	go func() {
		defer server.Close()
		io.CopyN(server, struct{ io.Reader }{server}, rounds*int64(len("ping")))
		io.CopyN(io.Discard, server, int64(len("quit")))
	}()
	for range rounds {
		r.want("write", "ping", "", "")
		r.want("read", "", "", "ping")
	}
	r.want("write", "quit"+alert, "", "")
	if got := r.deliver(); got != "" {
		t.Errorf("Deliver() = %q, want no error", got)
	}
}

func TestBytesThatOnlyTheGuestHadAreLost(t *testing.T) {
	for body, want := range map[string]string{"": "", "unsent": "the connection failed before all were sent"} {
		l, address, _ := silent(t)
		r := begin(t, address, drivers.Settings{})
		r.want("connect", "", "", "")
		server, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		server.(*net.TCPConn).SetLinger(0)
		server.Close()
		r.want("read", "", "ECONNRESET", "")
		r.want("unseen", body, "", "")
		if got := r.deliver(); !strings.HasSuffix(got, want) || (got == "") != (want == "") {
			t.Errorf("after tcp_unseen with %q, Deliver() = %q, want %q", body, got, want)
		}
	}
}

func TestAWriteThatTheRuntimeGivesUpIsLost(t *testing.T) {
	for calls, isLost := range map[string]bool{"read": false, "read unseen": true} {
		r, server := stalled(t, drivers.Settings{})
		server.Close()
		for verb := range strings.FieldsSeq(calls) {
			r.call(verb, "")
		}
		if err := r.cancelled("write", "more"); err == nil {
			t.Fatal("a write after a reset has succeeded")
		}
		if got := r.deliver(); (got != "") != isLost {
			t.Errorf("after %q, Deliver() = %q, want an error: %t", calls, got, isLost)
		}
	}
}
