package seal_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
)

var current, old, foreign = seal.Key("the current key"), seal.Key("an old key"), seal.Key("a key of others")

func TestAllKeysReadAndTheFirstWrites(t *testing.T) {
	keys := seal.Keys{current, old}
	for _, tc := range []struct {
		key           seal.Key
		known, reseal bool
	}{{current, true, false}, {old, true, true}, {foreign, false, false}} {
		text, err := tc.key.Marshal("name", "value")
		var sealed seal.Sealed
		if err = errors.Join(err, json.Unmarshal(text, &sealed)); err != nil {
			t.Fatal(err)
		}
		var got string
		if err := keys.Unmarshal("name", text, &got); (err == nil && got == "value") != tc.known || keys.Lacks(sealed) == tc.known {
			t.Errorf("a value of %s: Unmarshal() = %q, %v, Lacks() = %t", tc.key, got, err, keys.Lacks(sealed))
		}
		again, changed := keys.Reseal("name", sealed)
		if changed != tc.reseal || current.HasSealed("name", again) != tc.known || (again.Key == current.ID()) != tc.known {
			t.Errorf("a value of %s: Reseal() = %+v, %t", tc.key, again, changed)
		}
	}
	if err := keys.Unmarshal("name", []byte("{"), new(string)); !errors.Is(err, seal.ErrForeign) {
		t.Errorf("Unmarshal() of a damaged value = %v", err)
	}
	if keys.Lacks(seal.Sealed{}) {
		t.Error("a value of a released host, which names no key, counts as one of another key")
	}
	if current.Proof("a") == current.Proof("b") || current.Proof("a") == old.Proof("a") {
		t.Error("a proof does not depend on both the host and the key")
	}
}

func TestReencryptMovesOnlyTheSecretsOfOldKeys(t *testing.T) {
	encrypt := func(k seal.Key, name string) []byte {
		vault, err := k.Vault("job", "owner")
		if err != nil {
			t.Fatal(err)
		}
		return vault.Encrypt(name, "value of "+name)
	}
	before := record.Record{Job: "job", CanarySecrets: map[string][]byte{"D": encrypt(old, "D")}, Owner: ownership.Owner{ID: "owner",
		Secrets: map[string][]byte{"A": encrypt(current, "A"), "B": encrypt(old, "B"), "C": encrypt(foreign, "C")}}}
	r, keys := before.Clone(), seal.Keys{current, old}
	if moved, unreadable, err := keys.Reencrypt(&r); moved != 2 || unreadable != 1 || err != nil {
		t.Errorf("Reencrypt() = %d, %d, %v, want 2 and 1", moved, unreadable, err)
	}
	for name, encrypted := range map[string][]byte{"A": r.Owner.Secrets["A"], "B": r.Owner.Secrets["B"], "D": r.CanarySecrets["D"]} {
		if value, index, err := keys.Decrypt("job", "owner", name, encrypted); value != "value of "+name || index != 0 || err != nil {
			t.Errorf("Decrypt(%s) = %q, %d, %v, want its value under the first key", name, value, index, err)
		}
	}
	if _, index, _ := keys.Decrypt("job", "owner", "B", before.Owner.Secrets["B"]); index != 1 {
		t.Error("Reencrypt() has changed a map that other copies of the record share")
	}
}
