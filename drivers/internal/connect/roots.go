package connect

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
)

// bundles are where Linux distributions keep the authorities that they trust. The first that exists counts.
var bundles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
	"/etc/pki/tls/cacert.pem", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/cert.pem"}

// roots is the last result of SystemRoots, with the text that it came from. Parsing takes much longer than reading.
var roots struct {
	sync.Mutex
	text []byte
	pool *x509.CertPool
}

// SystemRoots returns the authorities that the system trusts, with those that were added to its files since the
// process started. Go reads these files only once. The caller must not change the pool.
func SystemRoots() (*x509.CertPool, error) {
	text := trustedText()
	roots.Lock()
	defer roots.Unlock()
	if roots.pool == nil || !bytes.Equal(text, roots.text) {
		pool, err := x509.SystemCertPool()
		if err != nil {
			return nil, fmt.Errorf("the system's certificate authorities: %w", err)
		}
		pool.AppendCertsFromPEM(text)
		roots.text, roots.pool = text, pool
	}
	return roots.pool, nil
}

// trustedText returns the system's bundle or SSL_CERT_FILE, and the files in SSL_CERT_DIR. Like Go, it leaves out what
// it cannot read.
func trustedText() (text []byte) {
	if runtime.GOOS == "darwin" || runtime.GOOS == "windows" { // Go asks these systems at each connection
		return nil
	}
	add := func(path string) bool {
		b, err := os.ReadFile(path)
		text = append(append(text, b...), '\n')
		return err == nil
	}
	files := bundles
	if file := os.Getenv("SSL_CERT_FILE"); file != "" {
		files = []string{file}
	}
	for _, file := range files {
		if add(file) {
			break
		}
	}
	for _, dir := range filepath.SplitList(os.Getenv("SSL_CERT_DIR")) {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			add(filepath.Join(dir, e.Name()))
		}
	}
	return text
}
