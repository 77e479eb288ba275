package bulk

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
)

var errLongMessage = fmt.Errorf("a message for Ed25519 in a handler can have %d MiB", maxWhole>>20)

// sign gets a digest, or the whole message for Ed25519. It draws no random numbers: ECDSA follows RFC 6979, and the
// salt of PSS comes from the guest.
func sign(_ *Worker, a []arg, body []byte) ([]byte, error) {
	hash, form, salt := a[1].hash, a[2].word, a[3].bytes
	if len(body) > maxWhole {
		return nil, errLongMessage
	}
	switch k := a[0].key.(type) {
	case *rsa.PrivateKey:
		if form != "pss" {
			return rsa.SignPKCS1v15(nil, k, hash, body)
		}
		if len(salt) == 0 {
			return nil, fmt.Errorf("RSA-PSS without a salt is %w", ErrAbsent)
		}
		return rsa.SignPSS(bytes.NewReader(salt), k, hash, body, &rsa.PSSOptions{SaltLength: len(salt)})
	case *ecdsa.PrivateKey:
		der, err := k.Sign(nil, body, hash)
		if err != nil || form != "ieee-p1363" {
			return der, err
		}
		var pair struct{ R, S *big.Int }
		if _, err := asn1.Unmarshal(der, &pair); err != nil {
			return nil, err
		}
		size := (k.Params().BitSize + 7) / 8
		return append(pair.R.FillBytes(make([]byte, size)), pair.S.FillBytes(make([]byte, size))...), nil
	case ed25519.PrivateKey:
		return ed25519.Sign(k, body), nil
	}
	return nil, errors.New("signing needs a private key")
}

// verify answers with one byte, which is 1 for a valid signature.
func verify(_ *Worker, a []arg, body []byte) ([]byte, error) {
	hash, form, saltSize, signature := a[1].hash, a[2].word, a[3].n, a[4].bytes
	if len(body) > maxWhole {
		return nil, errLongMessage
	}
	var valid bool
	switch k := public(a[0].key).(type) {
	case *rsa.PublicKey:
		if k.N.BitLen() < 1024 { // the library's refusal would look like a wrong signature
			return nil, fmt.Errorf("RSA keys of under 1024 bits are %w", ErrAbsent)
		}
		if form == "pss" {
			valid = rsa.VerifyPSS(k, hash, body, signature, &rsa.PSSOptions{SaltLength: saltSize}) == nil
		} else {
			valid = rsa.VerifyPKCS1v15(k, hash, body, signature) == nil
		}
	case *ecdsa.PublicKey:
		size := (k.Params().BitSize + 7) / 8
		if form != "ieee-p1363" {
			valid = ecdsa.VerifyASN1(k, body, signature)
		} else if len(signature) == 2*size {
			valid = ecdsa.Verify(k, body, number(signature[:size]).big(), number(signature[size:]).big())
		}
	case ed25519.PublicKey:
		valid = ed25519.Verify(k, body, signature)
	default:
		return nil, errKey
	}
	if valid {
		return []byte{1}, nil
	}
	return []byte{0}, nil
}

func oaepEncrypt(_ *Worker, a []arg, body []byte) ([]byte, error) {
	key, ok := public(a[0].key).(*rsa.PublicKey)
	if !ok {
		return nil, errors.New("RSA-OAEP needs an RSA key")
	}
	return rsa.EncryptOAEP(a[1].hash.New(), bytes.NewReader(a[3].bytes), key, body, a[2].bytes)
}

func oaepDecrypt(_ *Worker, a []arg, body []byte) ([]byte, error) {
	key, ok := a[0].key.(*rsa.PrivateKey)
	if !ok {
		return nil, errors.New("RSA-OAEP needs a private RSA key to decrypt")
	}
	return rsa.DecryptOAEP(a[1].hash.New(), nil, key, body, a[2].bytes)
}

func agree(_ *Worker, a []arg, _ []byte) ([]byte, error) {
	own, isPrivate := a[0].key.(*ecdsa.PrivateKey)
	other, isPublic := a[1].key.(*ecdsa.PublicKey)
	if !isPrivate || !isPublic {
		return nil, errors.New("ECDH needs a private and a public key on P-256, P-384 or P-521")
	}
	secret, err := own.ECDH()
	if err != nil {
		return nil, err
	}
	point, err := other.ECDH()
	if err != nil {
		return nil, err
	}
	return secret.ECDH(point)
}
