package pgdriver_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// newCertificate restarts the server with a new certificate, and returns its path.
func newCertificate(t *testing.T, s *pgtest.Server) string {
	t.Helper()
	cert, key := servertest.Certificate(t)
	for name, path := range map[string]string{"server.crt": cert, "server.key": key} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		// The server writes the files itself, because it must own them.
		s.Exec(fmt.Sprintf(`COPY (SELECT unnest(string_to_array('%s', E'\n'))) TO PROGRAM 'umask 077; cat > %s'`, text, name))
	}
	s.Exec("ALTER SYSTEM SET ssl = on")
	s.Restart()
	return cert
}

// A running driver trusts an authority as soon as it is in the trusted file, and not before.
func TestNewAuthority(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only there a variable adds to the certificates that are trusted")
	}
	s, file := pgtest.Start(t), filepath.Join(t.TempDir(), "trusted.pem")
	t.Setenv("SSL_CERT_FILE", file)
	servertest.Trust(t, file, newCertificate(t, s))
	own := filepath.Join(t.TempDir(), "own.pem")
	servertest.Trust(t, own, file)
	opened := map[string]*pgdriver.Driver{}
	for _, mode := range []string{"verify-full", "verify-ca", "verify-full&sslrootcert=system", "verify-full&sslrootcert=" + own} {
		url := strings.Replace(s.URL, "disable", mode, 1) + "&connect_timeout=60"
		opened[mode] = open(t, s, pgdriver.Options{URL: url, AnswerTimeout: patience})
		defer closeAll(t, opened[mode])
	}
	cert := newCertificate(t, s)
	for _, trusted := range []string{file, own} {
		for mode, d := range opened {
			if err := d.Ping(t.Context()); !strings.Contains(fmt.Sprint(err), "unknown authority") {
				t.Fatalf("%s, before the authority is in its file: %v", mode, err)
			}
		}
		servertest.Trust(t, trusted, cert)
		for mode, d := range opened {
			if strings.HasSuffix(mode, own) != (trusted == own) {
				continue
			}
			if err := d.Ping(t.Context()); err != nil {
				t.Errorf("%s: %v", mode, err)
			}
			delete(opened, mode)
		}
	}
}
