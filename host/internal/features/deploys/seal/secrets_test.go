package seal_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
)

func TestSecretStaysWithItsHandler(t *testing.T) {
	vault := func(k seal.Key, job, owner string) seal.Vault {
		v, err := k.Vault(job, owner)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	own := vault(key, "job", "1")
	encrypted := own.Encrypt("NAME", "sesame")
	if got, err := own.Decrypt("NAME", encrypted); got != "sesame" || len(encrypted) != len(got)+seal.Overhead {
		t.Errorf("Decrypt() of %d bytes = %q, %v, want the value", len(encrypted), got, err)
	}
	if bytes.Equal(encrypted, own.Encrypt("NAME", "sesame")) {
		t.Error("two encryptions of a value are equal, which reveals that the value is the same")
	}
	if _, err := own.Decrypt("OTHER", encrypted); !errors.Is(err, seal.ErrUnreadable) {
		t.Errorf("Decrypt() under another name = %v, want ErrUnreadable", err)
	}
	for what, other := range map[string]seal.Vault{
		"key": vault(seal.Key("another key"), "job", "1"), "job": vault(key, "other", "1"), "owner": vault(key, "job", "2"),
	} {
		if _, err := other.Decrypt("NAME", encrypted); !errors.Is(err, seal.ErrUnreadable) {
			t.Errorf("Decrypt() with another %s = %v, want ErrUnreadable", what, err)
		}
	}
}
