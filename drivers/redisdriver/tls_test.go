package redisdriver_test

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// A queue works over rediss with a trusted certificate. A certificate for another name is refused.
func TestTLS(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only there a variable adds to the certificates that are trusted")
	}
	cert, key := servertest.Certificate(t)
	t.Setenv("SSL_CERT_FILE", cert)
	port := servertest.FreePort(t)
	s := redistest.Start(t, fmt.Sprintf("tls-port %d", port), "tls-cert-file "+cert, "tls-key-file "+key, "tls-auth-clients no")
	q := worker(t, s, redisdriver.Options{URL: fmt.Sprintf("rediss://127.0.0.1:%d/3", port)}, drivers.QueueOptions{})
	send(t, q, drivers.Message{ID: "m"})
	settle(t, q, drivers.Ack, receive(t, q, 1)...)
	_, err := redisdriver.Open(t.Context(), redisdriver.Options{URL: fmt.Sprintf("rediss://localhost:%d", port)})
	if err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("connected under another name: %v", err)
	}
}

// A running driver trusts an authority as soon as it is in the trusted file or folder, and not before.
func TestNewAuthority(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only there a variable adds to the certificates that are trusted")
	}
	file, dir := filepath.Join(t.TempDir(), "trusted.pem"), t.TempDir()
	t.Setenv("SSL_CERT_FILE", file)
	t.Setenv("SSL_CERT_DIR", dir)
	cert, key := servertest.Certificate(t)
	servertest.Trust(t, file, cert)
	port := servertest.FreePort(t)
	s := redistest.Start(t, fmt.Sprintf("tls-port %d", port), "tls-cert-file "+cert, "tls-key-file "+key, "tls-auth-clients no")
	c, d := client(t, s), open(t, s, redisdriver.Options{URL: fmt.Sprintf("rediss://127.0.0.1:%d", port), NoWake: true})
	defer closeAll(t, d)
	for _, trusted := range []string{file, filepath.Join(dir, "new.pem")} {
		cert, key = servertest.Certificate(t)
		raw(t, c, "config", "set", "tls-cert-file", cert, "tls-key-file", key)
		raw(t, c, "client", "kill", "type", "normal")
		eventually(t, "a refusal", func() bool { return strings.Contains(fmt.Sprint(d.Ping(t.Context())), "unknown authority") })
		servertest.Trust(t, trusted, cert)
		eventually(t, "a new connection", func() bool { return d.Ping(t.Context()) == nil })
	}
}
