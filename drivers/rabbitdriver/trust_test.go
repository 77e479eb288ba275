package rabbitdriver_test

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
)

// A process trusts an authority as soon as it is in the system's file, and not before. Only the handshake matters, so
// the server is not a broker.
func TestNewAuthority(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only there a variable adds to the certificates that are trusted")
	}
	trusted := filepath.Join(t.TempDir(), "trusted.pem")
	t.Setenv("SSL_CERT_FILE", trusted)
	cert, key := servertest.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	if err != nil {
		t.Fatal(err)
	}
	var greeted atomic.Bool
	var serving sync.WaitGroup
	defer serving.Wait()
	defer l.Close()
	serving.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_, err := c.Read(make([]byte, 8))
			greeted.Store(err == nil)
			c.Close()
		}
	})
	o := rabbitdriver.Options{URL: "amqps://" + l.Addr().String()}
	if _, err := rabbitdriver.Open(t.Context(), o); !strings.Contains(fmt.Sprint(err), "unknown authority") {
		t.Fatalf("before the authority was added: %v", err)
	}
	servertest.Trust(t, trusted, cert)
	if _, err := rabbitdriver.Open(t.Context(), o); !greeted.Load() {
		t.Errorf("after the authority was added: %v", err)
	}
}
