package connect

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestASlowLookupDelaysOnlyTheFirstCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := make(chan string, 3)
		n := Names{lookup: func(context.Context, string, string) ([]netip.Addr, error) {
			time.Sleep(5 * time.Second) // the first name server is down
			ip, err := netip.ParseAddr(<-answers)
			if err != nil {
				return nil, &net.DNSError{Err: "no such host", IsNotFound: true}
			}
			return []netip.Addr{ip}, nil
		}}
		finds := func(next, want string) {
			t.Helper()
			answers <- next
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			addrs, err := n.resolve(ctx, "cache")
			got := "nothing"
			if err == nil {
				got = addrs[0].String()
			}
			if got != want {
				t.Errorf("resolve() = %s, %v, want %s", got, err, want)
			}
			time.Sleep(time.Minute)
		}
		answers <- "127.0.0.1"
		n.Learn(t.Context(), "cache:6379", "127.0.0.1:1", "/run/redis.sock")
		finds("127.0.0.2", "127.0.0.1")
		finds("gone", "127.0.0.2")
		finds("127.0.0.3", "nothing")
		finds("127.0.0.3", "127.0.0.3") // from the lookup that was too late for its call
	})
}

func TestASilentAddressDelaysTheNextOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent, refusing, good := netip.MustParseAddr("::1"), netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.1")
		want, errRefused := &net.TCPConn{}, errors.New("refused")
		dial := func(ctx context.Context, ip netip.Addr) (net.Conn, error) {
			switch ip {
			case silent:
				<-ctx.Done()
				return nil, ctx.Err()
			case refusing:
				return nil, errRefused
			}
			return want, nil
		}
		began := time.Now()
		if got, err := dialAny(t.Context(), []netip.Addr{silent, refusing, good, silent}, dial); got != want || time.Since(began) != nextAddress {
			t.Errorf("dialAny() = %v, %v after %s, want the third address after %s", got, err, time.Since(began), nextAddress)
		}
		if _, err := dialAny(t.Context(), []netip.Addr{refusing, refusing}, dial); err != errRefused {
			t.Errorf("dialAny() = %v, want %v", err, errRefused)
		}
	})
}

func TestDialByName(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dial := new(Names).Dial(&net.Dialer{})
	conn, err := dial(t.Context(), "tcp", strings.Replace(l.Addr().String(), "127.0.0.1", "localhost", 1))
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	if _, err := dial(t.Context(), "tcp", "absent.invalid:1"); err == nil || !strings.Contains(err.Error(), "absent.invalid") {
		t.Errorf("dial() = %v, want an error that names the host", err)
	}
}
