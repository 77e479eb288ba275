package natsdriver_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// loopbackCertificate writes the self-signed certificate of package httptest and its key to files.
func loopbackCertificate(t *testing.T) (cert *x509.Certificate, certFile, keyFile string) {
	t.Helper()
	web := httptest.NewTLSServer(nil)
	defer web.Close()
	key, err := x509.MarshalPKCS8PrivateKey(web.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	write := func(kind string, der []byte) string {
		path := filepath.Join(t.TempDir(), "file.pem")
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	return web.Certificate(), write("CERTIFICATE", web.Certificate().Raw), write("PRIVATE KEY", key)
}

func TestReconnectSaysWhy(t *testing.T) {
	t.Parallel()
	cert, certFile, keyFile := loopbackCertificate(t)
	s := natstest.StartWith(t, natstest.Options{
		Config: fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 30 }", certFile, keyFile)})
	roots, log := x509.NewCertPool(), &queuetest.Log{}
	roots.AddCert(cert)
	var expired atomic.Bool
	d := openURL(t, natsdriver.Options{URL: s.URL, Logger: log.Logger(), TLS: &tls.Config{RootCAs: roots,
		Time: func() time.Time {
			if expired.Load() {
				return cert.NotAfter.Add(time.Hour)
			}
			return cert.NotBefore.Add(time.Hour)
		}}})
	says := func(reason string) {
		t.Helper()
		eventually(t, "Ping and the log say "+reason, func() bool {
			err := d.Ping(t.Context())
			return err != nil && strings.Contains(err.Error(), reason) && strings.Contains(log.String(), reason)
		})
	}
	expired.Store(true)
	s.Kill()
	says("refused")
	s.Restart()
	says("certificate has expired")
	expired.Store(false)
	eventually(t, "the connection is back", func() bool { return d.Ping(t.Context()) == nil })
}
