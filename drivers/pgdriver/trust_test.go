package pgdriver_test

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// A running driver trusts an authority as soon as it is in the trusted file, and not before.
func TestNewAuthority(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only there a variable adds to the certificates that are trusted")
	}
	s, file := pgtest.Start(t), filepath.Join(t.TempDir(), "trusted.pem")
	t.Setenv("SSL_CERT_FILE", file)
	servertest.Trust(t, file, s.UseTLS())
	own := filepath.Join(t.TempDir(), "own.pem")
	servertest.Trust(t, own, file)
	opened := map[string]*pgdriver.Driver{}
	for _, mode := range []string{"verify-full", "verify-ca", "verify-full&sslrootcert=system", "verify-full&sslrootcert=" + own} {
		url := strings.Replace(s.URL, "disable", mode, 1) + "&connect_timeout=60"
		opened[mode] = open(t, s, pgdriver.Options{URL: url, AnswerTimeout: patience})
		defer closeAll(t, opened[mode])
	}
	cert := s.UseTLS()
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

// The server's certificate is for 127.0.0.1, and not for localhost. The system trusts its authority.
func TestNameInTheCertificate(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only there a variable adds to the certificates that are trusted")
	}
	s := pgtest.Start(t)
	cert := s.UseTLS()
	t.Setenv("SSL_CERT_FILE", cert)
	t.Setenv("HOME", t.TempDir()) // pgx takes a root.crt from there
	right, wrong := s.Addr, strings.Replace(s.Addr, "127.0.0.1", "localhost", 1)
	const closed = "127.0.0.1:1"
	for _, tc := range []struct {
		servers, mode string
		refused       bool
	}{
		{right, "verify-ca", false},
		{wrong, "verify-ca", true},
		{right, "verify-ca&sslsni=0", false},
		{wrong, "verify-ca&sslsni=0", true},
		{closed + "," + wrong, "verify-ca", true},
		{wrong + "," + right, "verify-ca", false},
		{wrong, "verify-ca&sslrootcert=system", true},
		{wrong, "verify-ca&sslrootcert=" + cert, false},
		{wrong, "verify-full", true},
		{wrong, "require", false},
	} {
		url := strings.NewReplacer(s.Addr, tc.servers, "disable", tc.mode).Replace(s.URL) + "&connect_timeout=60"
		d, err := pgdriver.Open(t.Context(), pgdriver.Options{URL: url, AnswerTimeout: patience})
		if err == nil {
			closeAll(t, d)
		}
		if (err != nil) != tc.refused || (tc.refused && !strings.Contains(err.Error(), "wanted to match localhost")) {
			t.Errorf("Open(%s, %s) = %v, want a refusal of the name: %t", tc.servers, tc.mode, err, tc.refused)
		}
	}
}
