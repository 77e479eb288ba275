package rabbitdriver

import (
	"cmp"
	"crypto/tls"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// tlsConfig returns the configuration for one connection to a URL, or nil without TLS. The files take the place of those that the
// URL names. Without a configuration, the library would trust the system's authorities from the start of the process.
func tlsConfig(url string, files connect.TLSFiles) (*tls.Config, error) {
	u, err := amqp.ParseURI(url)
	if err != nil || u.Scheme != "amqps" {
		return nil, nil // the library reports a mistake
	}
	files.CA = cmp.Or(files.CA, u.CACertFile)
	if files.Cert == "" && u.KeyFile != "" {
		files.Cert, files.Key = u.CertFile, u.KeyFile
	}
	c := &tls.Config{ServerName: u.ServerName, MinVersion: tls.VersionTLS12}
	return c, files.Apply(c)
}
