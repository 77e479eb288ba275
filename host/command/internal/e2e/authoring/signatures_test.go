package authoring_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// signing signs in four ways: with Web Crypto and with Node's crypto, each with RSA and ECDSA.
const signing = `import { createSign, createVerify } from "node:crypto";

const algorithms = {
  rsa: { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" },
  ec: { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" },
};

export default async function (message) {
  const made = {};
  for (const [kind, pem] of Object.entries(message.json())) {
    const data = new TextEncoder().encode("hello");
    const der = Buffer.from(pem.replace(/-----.*-----|\n/g, ""), "base64");
    const key = await crypto.subtle.importKey("pkcs8", der, algorithms[kind], true, ["sign"]);
    const signature = await crypto.subtle.sign(algorithms[kind], key, data);
    const { kty, crv, x, y, n, e } = await crypto.subtle.exportKey("jwk", key);
    const open = await crypto.subtle.importKey("jwk", { kty, crv, x, y, n, e }, algorithms[kind], true, ["verify"]);
    const node = createSign("SHA256").update("hello").sign(pem);
    for (const [text, want] of [["hello", true], ["hallo", false]]) {
      const verified = await crypto.subtle.verify(algorithms[kind], open, signature, Buffer.from(text));
      if (verified !== want || createVerify("SHA256").update(text).verify(pem, node) !== want) throw new Error(kind + text);
    }
    made[kind] = [signature, node].map((s) => Buffer.from(s).toString("base64"));
  }
  return made;
}
`

// Go accepts the signatures of handlers in JavaScript.
func TestSignatures(t *testing.T) {
	t.Parallel()
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	curve, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for kind, key := range map[string]any{"rsa": private, "ec": curve} {
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			t.Fatal(err)
		}
		files[kind] = string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	}
	payload, err := json.Marshal(files)
	if err != nil {
		t.Fatal(err)
	}
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("sign.js", signing)
	s.Write("keys.json", string(payload))
	s.Must("build", "sign.js")
	out := s.Must("invoke", "sign.wasm", "--json", "--payload", "@keys.json")
	var made map[string][2][]byte // by Web Crypto and by Node
	if err := json.Unmarshal([]byte(sitetest.Lines[sitetest.Invocation](t, out)[0].Result), &made); err != nil {
		t.Fatal(err)
	}
	hash := sha256.Sum256([]byte("hello"))
	for i, signature := range made["rsa"] {
		if err := rsa.VerifyPKCS1v15(&private.PublicKey, crypto.SHA256, hash[:], signature); err != nil {
			t.Errorf("RSA %d: %v", i, err)
		}
	}
	compact := made["ec"][0]
	if r, s := new(big.Int).SetBytes(compact[:len(compact)/2]), new(big.Int).SetBytes(compact[len(compact)/2:]); !ecdsa.Verify(&curve.PublicKey, hash[:], r, s) {
		t.Errorf("ECDSA: %x", compact)
	}
	if !ecdsa.VerifyASN1(&curve.PublicKey, hash[:], made["ec"][1]) {
		t.Errorf("ECDSA with Node's crypto: %x", made["ec"][1])
	}
}
