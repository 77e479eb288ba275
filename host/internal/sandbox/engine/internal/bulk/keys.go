package bulk

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"strings"
)

// maxRSA is in bits. Nothing checks the deadline while the library works with a key.
const maxRSA = 8192

var (
	errKey = errors.New("cannot read the key: handlers take RSA, P-256, P-384, P-521 and Ed25519, " +
		"as PKCS #8, PKCS #1, SEC 1, SPKI, a certificate or a JWK")
	errLargeKey = fmt.Errorf("RSA keys of over %d bits are %w", maxRSA, ErrAbsent)

	curves = map[string]elliptic.Curve{"P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521()}
)

// keyInfo is what the guest keeps of a key.
type keyInfo struct {
	Private  string `json:"private,omitempty"` // PKCS #8 in hex
	Public   string `json:"public"`            // SPKI in hex
	Kind     string `json:"kind"`
	Curve    string `json:"curve,omitempty"`
	Bits     int    `json:"bits,omitempty"`
	Exponent int    `json:"exponent,omitempty"`
}

func importKey(w *Worker, a []arg, body []byte) ([]byte, error) {
	if len(body) > maxRequest {
		return nil, errKey
	}
	var key any
	var err error
	switch format := a[0].word; format {
	case "pem":
		key, err = w.readPEM(body)
	case "der":
		key, err = w.readDER(body)
	case "jwk":
		key, err = readJWK(body)
	case "raw", "secret":
		key, err = readRaw(a[1].word, body, format == "secret")
	default:
		err = lacks("the key format", format)
	}
	if err != nil {
		return nil, err
	}
	return describe(key)
}

func describe(key any) ([]byte, error) {
	var info keyInfo
	switch k := public(key).(type) {
	case *rsa.PublicKey:
		info = keyInfo{Kind: "rsa", Bits: k.N.BitLen(), Exponent: k.E}
	case *ecdsa.PublicKey:
		info = keyInfo{Kind: "ec", Curve: k.Params().Name}
	case ed25519.PublicKey:
		info = keyInfo{Kind: "ed25519"}
	default:
		return nil, errKey
	}
	der, err := x509.MarshalPKIXPublicKey(public(key))
	info.Public = hex.EncodeToString(der)
	if _, ok := key.(crypto.Signer); ok && err == nil {
		der, err = x509.MarshalPKCS8PrivateKey(key)
		info.Private = hex.EncodeToString(der)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(info)
}

func public(key any) any {
	if private, ok := key.(crypto.Signer); ok {
		return private.Public()
	}
	return key
}

// readPEM reads the private key of a file, or else its first public key or certificate.
func (w *Worker) readPEM(text []byte) (any, error) {
	// A key in a script is often indented, and one from a variable has often lost its line breaks.
	lines := strings.NewReplacer("-----BEGIN", "\n-----BEGIN", "-----END", "\n-----END", "KEY-----", "KEY-----\n")
	if bytes.Contains(text, []byte("ENCRYPTED")) {
		return nil, fmt.Errorf("a key with a passphrase is %w: decrypt it with openssl pkey", ErrAbsent)
	}
	var first []byte
	for block, rest := pem.Decode([]byte(lines.Replace(string(text)))); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			return w.readDER(block.Bytes)
		}
		if first == nil && block.Type != "EC PARAMETERS" {
			first = block.Bytes
		}
	}
	return w.readDER(first)
}

var parsers = []func(der []byte) (any, error){
	x509.ParsePKCS8PrivateKey,
	x509.ParsePKIXPublicKey,
	func(der []byte) (any, error) { return x509.ParsePKCS1PrivateKey(der) },
	func(der []byte) (any, error) { return x509.ParseECPrivateKey(der) },
	func(der []byte) (any, error) { return x509.ParsePKCS1PublicKey(der) },
	func(der []byte) (any, error) {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		return certificate.PublicKey, nil
	},
}

func (w *Worker) readDER(der []byte) (any, error) {
	if w.lastKey != nil && w.lastDER == string(der) {
		return w.lastKey, nil
	}
	if len(der) > 16<<10 || largePrivateKey(der) {
		return nil, errLargeKey
	}
	der = bytes.Clone(der) // a key may point into it
	for _, parse := range parsers {
		key, err := parse(der)
		if err != nil {
			continue
		}
		if k, ok := key.(*rsa.PublicKey); ok && k.N.BitLen() > maxRSA {
			return nil, errLargeKey
		}
		w.lastDER, w.lastKey = string(der), key
		return key, nil
	}
	return nil, errKey
}

// largePrivateKey looks at the numbers of an RSA key before x509 computes with them.
func largePrivateKey(der []byte) bool {
	var pkcs8 struct {
		Version   int
		Algorithm asn1.RawValue
		Key       []byte
	}
	if _, err := asn1.Unmarshal(der, &pkcs8); err == nil {
		der = pkcs8.Key
	}
	var k struct{ Version, N, E, D, P, Q *big.Int }
	_, err := asn1.Unmarshal(der, &k)
	return err == nil && largeRSA(k.N, k.P, k.Q)
}

func largeRSA(n, p, q *big.Int) bool {
	return max(n.BitLen(), 2*p.BitLen(), 2*q.BitLen()) > maxRSA
}

// readRaw reads a point, or the secret number of a private key.
func readRaw(name string, raw []byte, secret bool) (any, error) {
	switch curve := curves[name]; {
	case curve != nil && secret:
		return ecdsa.ParseRawPrivateKey(curve, raw)
	case curve != nil:
		return ecdsa.ParseUncompressedPublicKey(curve, raw)
	case name != "Ed25519":
		return nil, fmt.Errorf("the curve %.40q is %w", name, ErrAbsent)
	case len(raw) != ed25519.SeedSize:
		return nil, errors.New("an Ed25519 key has 32 bytes")
	case secret:
		return ed25519.NewKeyFromSeed(raw), nil
	}
	return ed25519.PublicKey(raw), nil
}

func exportKey(_ *Worker, a []arg, _ []byte) ([]byte, error) {
	format := a[1].word
	if format == "jwk" {
		return writeJWK(a[0].key)
	}
	switch k := a[0].key.(type) {
	case *rsa.PrivateKey:
		if format == "pkcs1" {
			return x509.MarshalPKCS1PrivateKey(k), nil
		}
	case *rsa.PublicKey:
		if format == "pkcs1" {
			return x509.MarshalPKCS1PublicKey(k), nil
		}
	case *ecdsa.PrivateKey:
		if format == "sec1" {
			return x509.MarshalECPrivateKey(k)
		}
	case *ecdsa.PublicKey:
		if format == "raw" {
			return k.Bytes()
		}
	case ed25519.PublicKey:
		if format == "raw" {
			return k, nil
		}
	}
	return nil, fmt.Errorf("this kind of key cannot be exported as %.40q", format)
}
