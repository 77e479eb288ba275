package rabbitdriver

import (
	"crypto/tls"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// systemTLS returns the configuration for a URL that relies on the system's authorities, with the authorities it trusts
// now. The library would use the ones from the start of the process. For other URLs the result is nil.
func systemTLS(url string) (*tls.Config, error) {
	u, err := amqp.ParseURI(url)
	if err != nil || u.Scheme != "amqps" || u.CACertFile != "" {
		return nil, nil // the library reads the file, or reports the mistake
	}
	c := &tls.Config{ServerName: u.ServerName, MinVersion: tls.VersionTLS12}
	if u.CertFile != "" && u.KeyFile != "" {
		cert, err := tls.LoadX509KeyPair(u.CertFile, u.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("client certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{cert}
	}
	c.RootCAs, err = connect.SystemRoots()
	return c, err
}
