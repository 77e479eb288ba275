package admin

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// KeyPair is a certificate and its key in PEM files. It reads the files again when they change, so that a
// renewed certificate needs no restart.
type KeyPair struct {
	cert, key string
	log       *slog.Logger

	mu      sync.Mutex
	pair    *tls.Certificate
	stamp   [2]time.Time // the modification times of the files in use
	refused [2]time.Time // the modification times of files that did not work
	looked  time.Time
}

// lookEvery is the interval at which KeyPair checks the files.
const lookEvery = 10 * time.Second

// OpenKeyPair reads a certificate and its key.
func OpenKeyPair(cert, key string, log *slog.Logger) (*KeyPair, error) {
	p := &KeyPair{cert: cert, key: key, log: log}
	if err := p.read(); err != nil {
		return nil, err
	}
	return p, nil
}

// Get is for GetCertificate of a tls.Config. If the new files do not work, or only one is replaced yet, it
// returns the old certificate.
func (p *KeyPair) Get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.looked) >= lookEvery {
		p.looked = time.Now()
		if stamp, err := p.times(); err == nil && stamp != p.stamp {
			// Files that do not work are tried again at the next check, but logged only once.
			if err := p.readLocked(); err != nil && stamp != p.refused {
				p.refused = stamp
				p.log.Warn("could not load the new certificate, keeping the old one", "error", err)
			}
		}
	}
	return p.pair, nil
}

func (p *KeyPair) times() (t [2]time.Time, err error) {
	c, certErr := os.Stat(p.cert)
	k, keyErr := os.Stat(p.key)
	if err := errors.Join(certErr, keyErr); err != nil {
		return t, err
	}
	return [2]time.Time{c.ModTime(), k.ModTime()}, nil
}

func (p *KeyPair) read() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.looked = time.Now()
	return p.readLocked()
}

func (p *KeyPair) readLocked() error {
	stamp, err := p.times()
	if err != nil {
		return err
	}
	pair, err := loadPair(p.cert, p.key)
	if err != nil {
		return fmt.Errorf("certificate %s with key %s: %w", p.cert, p.key, err)
	}
	p.pair, p.stamp = &pair, stamp
	return nil
}

func loadPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, certErr := readPEM(certFile)
	key, keyErr := readPEM(keyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// maxPEM is the size of a file with certificates or a key.
const maxPEM = 16 << 20

func readPEM(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxPEM+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxPEM {
		return nil, fmt.Errorf("%s is too large: the limit for a PEM file is %d bytes", file, maxPEM)
	}
	if data, err = saved.PEM(data); err != nil {
		return nil, fmt.Errorf("%s %w", file, err)
	}
	return data, nil
}
