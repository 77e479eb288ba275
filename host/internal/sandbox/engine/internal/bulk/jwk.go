package bulk

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
)

// jwk is a JSON Web Key, as in RFC 7518 and RFC 8037.
type jwk struct {
	Kty string `json:"kty"`
	Crv string `json:"crv,omitempty"`
	X   number `json:"x,omitempty"`
	Y   number `json:"y,omitempty"`
	N   number `json:"n,omitempty"`
	E   number `json:"e,omitempty"`
	D   number `json:"d,omitempty"`
	P   number `json:"p,omitempty"`
	Q   number `json:"q,omitempty"`
	DP  number `json:"dp,omitempty"`
	DQ  number `json:"dq,omitempty"`
	QI  number `json:"qi,omitempty"`
}

type number []byte

// Some services publish their keys in plain Base64.
var toURL = strings.NewReplacer("+", "-", "/", "_", "=", "")

func (n *number) UnmarshalText(text []byte) (err error) {
	*n, err = base64.RawURLEncoding.DecodeString(toURL.Replace(string(text)))
	return err
}

func (n number) MarshalText() ([]byte, error) { return base64.RawURLEncoding.AppendEncode(nil, n), nil }
func (n number) big() *big.Int                { return new(big.Int).SetBytes(n) }

func readJWK(text []byte) (any, error) {
	var k jwk
	if err := json.Unmarshal(text, &k); err != nil {
		return nil, fmt.Errorf("read the JWK: %w", err)
	}
	switch {
	case k.Kty == "RSA":
		return k.rsa()
	case k.Kty != "EC" && k.Kty != "OKP":
		return nil, lacks("the key type", k.Kty)
	case len(k.D) > 0:
		return readRaw(k.Crv, k.D, true)
	case k.Kty == "EC":
		return readRaw(k.Crv, slices.Concat(number{4}, k.X, k.Y), false)
	}
	return readRaw(k.Crv, k.X, false)
}

func (k *jwk) rsa() (any, error) {
	if largeRSA(k.N.big(), k.P.big(), k.Q.big()) {
		return nil, errLargeKey
	}
	if len(k.N) == 0 || len(k.E) == 0 || k.E.big().BitLen() > 31 {
		return nil, errors.New("the JWK of an RSA key needs n, and an e of up to 31 bits")
	}
	open := rsa.PublicKey{N: k.N.big(), E: int(k.E.big().Int64())}
	if len(k.D) == 0 {
		return &open, nil
	}
	key := &rsa.PrivateKey{PublicKey: open, D: k.D.big(), Primes: []*big.Int{k.P.big(), k.Q.big()}}
	key.Precompute()
	return key, key.Validate()
}

func writeJWK(key any) (_ []byte, err error) {
	var out jwk
	switch k := public(key).(type) {
	case *rsa.PublicKey:
		out = jwk{Kty: "RSA", N: k.N.Bytes(), E: big.NewInt(int64(k.E)).Bytes()}
	case *ecdsa.PublicKey:
		point, err := k.Bytes()
		if err != nil {
			return nil, err
		}
		out = jwk{Kty: "EC", Crv: k.Params().Name, X: point[1 : len(point)/2+1], Y: point[len(point)/2+1:]}
	case ed25519.PublicKey:
		out = jwk{Kty: "OKP", Crv: "Ed25519", X: number(k)}
	default:
		return nil, errKey
	}
	switch k := key.(type) {
	case *rsa.PrivateKey:
		if len(k.Primes) != 2 {
			return nil, fmt.Errorf("a JWK with more than two primes is %w", ErrAbsent)
		}
		out.D, out.P, out.Q = k.D.Bytes(), k.Primes[0].Bytes(), k.Primes[1].Bytes()
		out.DP, out.DQ, out.QI = k.Precomputed.Dp.Bytes(), k.Precomputed.Dq.Bytes(), k.Precomputed.Qinv.Bytes()
	case *ecdsa.PrivateKey:
		if out.D, err = k.Bytes(); err != nil {
			return nil, err
		}
	case ed25519.PrivateKey:
		out.D = k.Seed()
	}
	return json.Marshal(out)
}
