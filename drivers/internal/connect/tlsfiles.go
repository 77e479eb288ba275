package connect

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
)

// TLSFiles are the paths of PEM files: the authorities to trust in place of the system's, and a client certificate with its key.
// Each may be "". The methods read the files at each call, so that new connections follow a renewal.
type TLSFiles struct{ CA, Cert, Key string }

// Roots returns the authorities to trust.
func (f TLSFiles) Roots() (*x509.CertPool, error) {
	if f.CA == "" {
		return SystemRoots()
	}
	text, err := readPEM(f.CA)
	if err != nil {
		return nil, fmt.Errorf("certificate authorities: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("certificate authorities: %s has no certificates; it must be a PEM file", f.CA)
	}
	return pool, nil
}

// Certificate returns the client certificate.
func (f TLSFiles) Certificate() (tls.Certificate, error) {
	cert, certErr := readPEM(f.Cert)
	key, keyErr := readPEM(f.Key)
	if err := errors.Join(certErr, keyErr); err != nil {
		return tls.Certificate{}, fmt.Errorf("client certificate: %w", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair, fmt.Errorf("client certificate %s with key %s: %w", f.Cert, f.Key, err)
	}
	return pair, nil
}

// Apply puts the authorities and the client certificate into the configuration of one connection.
func (f TLSFiles) Apply(c *tls.Config) (err error) {
	if c.RootCAs, err = f.Roots(); err != nil || f.Cert == "" {
		return err
	}
	pair, err := f.Certificate()
	c.Certificates = []tls.Certificate{pair}
	return err
}

// readPEM leaves out byte order marks, because one would hide the block that follows it.
func readPEM(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	return bytes.ReplaceAll(text, []byte("\ufeff"), nil), err
}
