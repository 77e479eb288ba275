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
	all := []*tls.Config{c.TLSConfig}
	for _, f := range c.Fallbacks {
		all = append(all, f.TLSConfig)
	}
	for _, t := range all {
		if t == nil || !usesSystemRoots(t) {
			continue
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
		return !t.InsecureSkipVerify || t.VerifyPeerCertificate != nil || t.VerifyConnection != nil
	}
	system, err := x509.SystemCertPool()
	return err == nil && system.Equal(t.RootCAs)
}
