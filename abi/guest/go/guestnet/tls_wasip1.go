//go:build wasip1

package guestnet

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Libraries call crypto/tls themselves, and nothing can replace that. So their TLS ends here, in the module's memory,
// once the host has made its own with the real server.

// isClientHello reports whether a write is exactly the first message of TLS.
func isClientHello(b []byte) bool {
	const record, message = 5, 4 // sizes of the headers
	return len(b) > record+message && string(b[:3]) == "\x16\x03\x01" &&
		int(binary.BigEndian.Uint16(b[3:])) == len(b)-record &&
		int(binary.BigEndian.Uint32(b[record:])) == 1<<24|(len(b)-record-message)
}

// rewound is a connection whose first bytes were read already.
type rewound struct {
	net.Conn
	all io.Reader
}

func (r rewound) Read(b []byte) (int, error) { return r.all.Read(b) }

func acceptTLS(ctx context.Context, library net.Conn, hello []byte, server *conn) (*tls.Conn, error) {
	secure := tls.Server(rewound{library, io.MultiReader(bytes.NewReader(hello), library)}, &tls.Config{
		SessionTicketsDisabled: true,
		CurvePreferences:       []tls.CurveID{tls.X25519, tls.CurveP256, tls.CurveP384}, // cheaper than ML-KEM
		GetCertificate: func(info *tls.ClientHelloInfo) (*tls.Certificate, error) {
			host, _, err := net.SplitHostPort(server.address)
			if err == nil {
				err = server.startTLS(ctx, info.ServerName)
			}
			if err != nil {
				return nil, err
			}
			return certificateFor(cmp.Or(info.ServerName, host))
		},
	})
	return secure, secure.Handshake()
}

// trusted has the certificates of this instance. Their keys are random, because other code may trust these roots too.
var trusted struct {
	sync.Mutex
	roots  *x509.CertPool
	byName map[string]*tls.Certificate
}

func certificateFor(name string) (*tls.Certificate, error) {
	trusted.Lock()
	defer trusted.Unlock()
	if trusted.roots == nil {
		trusted.roots = x509.NewCertPool()
		trusted.byName = map[string]*tls.Certificate{}
		trust(trusted.roots)
	}
	if trusted.byName[name] == nil {
		c, err := selfSigned(name)
		if err != nil {
			return nil, err
		}
		trusted.roots.AddCert(c.Leaf)
		trusted.byName[name] = c
	}
	return trusted.byName[name], nil
}

func trust(roots *x509.CertPool) {
	defer func() {
		if recover() != nil { // there is no way to ask first
			guesthand.Logf(guesthand.LevelWarn, "guestnet needs x509.SetFallbackRoots; remove the other call or import")
		}
	}()
	x509.SetFallbackRoots(roots)
}

func selfSigned(name string) (*tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	c := &x509.Certificate{NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)}
	if ip := net.ParseIP(name); ip != nil {
		c.IPAddresses = []net.IP{ip}
	} else {
		c.DNSNames = []string{name}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}, err
}
