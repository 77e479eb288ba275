package pgtest

import (
	"os"
	"path/filepath"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// UseTLS restarts the server with a new certificate, and returns the certificate's path. From then on, users other than
// the superuser need TLS and their password.
func (s *Server) UseTLS() (cert string) {
	s.t.Helper()
	s.owned()
	cert, key := servertest.Certificate(s.t)
	for name, path := range map[string]string{"server.crt": cert, "server.key": key} {
		text, err := os.ReadFile(path)
		if err != nil {
			s.t.Fatal(err)
		}
		s.write(name, text)
	}
	s.write("pg_hba.conf", []byte("host all postgres all trust\nhostssl all all all scram-sha-256\n"))
	s.Exec("ALTER SYSTEM SET ssl = on")
	s.Restart()
	return cert
}

// write puts a file into the data directory. The server must own it.
func (s *Server) write(name string, text []byte) {
	s.t.Helper()
	file := filepath.Join(s.data, name)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		s.t.Fatal(err)
	}
	if err := own(file); err != nil {
		s.t.Fatal(err)
	}
}
