package natsdriver_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// clientCertificate writes a self-signed certificate and its key to one file.
func clientCertificate(t *testing.T) string {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "client.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestCertificates(t *testing.T) {
	t.Parallel()
	_, serverCert, serverKey := loopbackCertificate(t)
	client := clientCertificate(t)
	s := natstest.StartWith(t, natstest.Options{Config: fmt.Sprintf(
		"tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true, timeout: 30 }", serverCert, serverKey, client)})
	for _, without := range []string{"", "ca", "cert"} {
		settings := drivers.Settings{"url": s.URL, "ca": serverCert, "cert": client, "key": client}
		delete(settings, without)
		d, err := natsdriver.Kind.Open(t.Context(), settings, drivers.OpenOptions{})
		if err == nil {
			closeAll(t, d)
		}
		if (err == nil) != (without == "") {
			t.Errorf("without %q: %v", without, err)
		}
	}
	for _, alone := range []string{"cert", "key"} {
		if key, err := natsdriver.Kind.Check(drivers.Settings{alone: client}); key != alone || err == nil {
			t.Errorf("only %s: %s %v", alone, key, err)
		}
	}
}

// A running driver trusts an authority as soon as it is in the system's file, and not before.
func TestNewAuthority(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only there a variable adds to the certificates that are trusted")
	}
	trusted := filepath.Join(t.TempDir(), "trusted.pem")
	t.Setenv("SSL_CERT_FILE", trusted)
	cert, key := servertest.Certificate(t)
	servertest.Trust(t, trusted, cert)
	s := natstest.StartWith(t, natstest.Options{
		Config: fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 30 }", cert, key)})
	d := openURL(t, natsdriver.Options{URL: s.URL})

	newCert, newKey := servertest.Certificate(t)
	if err := errors.Join(os.Rename(newCert, cert), os.Rename(newKey, key)); err != nil {
		t.Fatal(err)
	}
	s.Restart()
	eventually(t, "a refusal", func() bool { return strings.Contains(fmt.Sprint(d.Ping(t.Context())), "unknown authority") })
	servertest.Trust(t, trusted, cert)
	eventually(t, "a new connection", func() bool { return d.Ping(t.Context()) == nil })
}
