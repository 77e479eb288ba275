package journalkey

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/config"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// This file is stored. A change that makes the test fail needs a new format (docs/reference/compatibility.md).
func TestStoredJournalKey(t *testing.T) {
	c := &config.Config{Data: t.TempDir()}
	read := func(text string) ([]byte, error) {
		if err := os.WriteFile(filepath.Join(c.Data, "journal.key"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		secret, _, err := journalSecret(c)
		return secret, err
	}
	const key = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567ABCDEFGHIJKLMNOPQRST"
	if secret, err := read(key); err != nil || string(secret) != key {
		t.Errorf("secret %q, %v", secret, err)
	}
	var newer *stored.NewerError
	if _, err := read(`{"format":2}`); !errors.As(err, &newer) {
		t.Errorf("a newer file: %v", err)
	}
}
