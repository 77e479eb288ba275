package pgdriver

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// reread gives a new connection of the pool what the URL's files have now, such as sslrootcert and sslcert.
func (d *Driver) reread(c *pgx.ConnConfig) error {
	fresh, err := d.o.poolConfig()
	if err != nil {
		return err
	}
	fresh.ConnConfig.DialFunc = c.DialFunc
	c.Config = fresh.ConnConfig.Config
	return nil
}

// refreshRoots makes connections that rely on the system's authorities trust the present ones.
func refreshRoots(c *pgconn.Config) (err error) {
	first := &pgconn.FallbackConfig{Host: c.Host, TLSConfig: c.TLSConfig}
	for _, server := range append([]*pgconn.FallbackConfig{first}, c.Fallbacks...) {
		t := server.TLSConfig
		if t == nil || !usesSystemRoots(t) {
			continue
		}
		// Anyone can get a certificate from the system's authorities. So pgx checks the name also for sslmode=verify-ca,
		// but only while RootCAs is nil. VerifyConnection runs after pgx has checked the chain.
		if t.RootCAs == nil && t.InsecureSkipVerify {
			t.VerifyConnection = func(s tls.ConnectionState) error { return s.PeerCertificates[0].VerifyHostname(server.Host) }
		}
		if t.RootCAs, err = connect.SystemRoots(); err != nil {
			return err
		}
	}
	return nil
}

// usesSystemRoots reports whether the server's certificate is checked, without sslrootcert or with sslrootcert=system.
func usesSystemRoots(t *tls.Config) bool {
	if t.RootCAs == nil {
		return !t.InsecureSkipVerify || t.VerifyPeerCertificate != nil
	}
	system, err := x509.SystemCertPool()
	return err == nil && system.Equal(t.RootCAs)
}
