// Package journalkey provides the secret of the journals. It is store.key, if the configuration has that. Otherwise
// only this host has the journals, and it keeps a secret of its own in journal.key.
package journalkey

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/config"
)

const (
	// keyFormat is the format of journal.key. In format 1, all bytes of the file are the secret.
	keyFormat = 1
	// A key that a host makes has ownKeySize of keyLetters. One that a person wrote needs minKeySize bytes of any kind.
	ownKeySize = 52
	keyLetters = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
	minKeySize = 16
	// acceptExt names the file with which an operator accepts a damaged key. Earlier versions used such a key, so there
	// may be journals that need it.
	acceptExt = ".accept"
	// probeLife is how long the value stays with which a host looks for the bucket of the journals.
	probeLife = time.Second
	// probeBudget is how long brokers may take to say whether they have journals.
	probeBudget = 10 * time.Second
)

// Journals returns the bucket of the journals at a broker. A write to it must not create it.
type Journals func(broker string) drivers.Bucket

// Open returns the secret, and makes one if there never was any.
func Open(ctx context.Context, c *config.Config, at Journals) (secret []byte, warning string, err error) {
	secret, warning, err = journalSecret(c)
	if err == nil && secret == nil {
		secret, err = makeKey(ctx, c, at)
	}
	return secret, warning, err
}

// Check returns what Open would complain about, and makes no key. If at is nil, it asks no broker.
func Check(ctx context.Context, c *config.Config, at Journals) (warning string, err error) {
	secret, warning, err := journalSecret(c)
	if err == nil && secret == nil && at != nil {
		err = checkNoJournals(ctx, c, at)
	}
	return warning, err
}

func keyFile(c *config.Config) string { return filepath.Join(c.Data, "journal.key") }

// journalSecret returns store.key, or else the content of journal.key. It is nil if there is no such file.
func journalSecret(c *config.Config) (secret []byte, warning string, err error) {
	if c.Store.Key != "" {
		return []byte(c.Store.Key), "", nil
	}
	return readKey(keyFile(c))
}

// Old returns the keys that only read: store.old_keys, and a journal.key that store.key has replaced.
func Old(c *config.Config) (keys [][]byte) {
	if c.Store.Key == "" {
		return nil
	}
	keys = config.StoreKeys(c)[1:]
	if replaced, _, err := readKey(keyFile(c)); replaced != nil && err == nil { // else its journals show as ones with another key
		keys = append(keys, replaced)
	}
	return keys
}

// All returns the key that writes and the old ones, without making a key. It returns nothing if the host lacks a usable key.
func All(c *config.Config) [][]byte {
	secret, _, err := journalSecret(c)
	if secret == nil || err != nil { // Open and Check report the error
		return nil
	}
	return append([][]byte{secret}, Old(c)...)
}

// readKey returns the content of journal.key, or nil if there is no such file.
func readKey(file string) (secret []byte, warning string, err error) {
	secret, err = os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", nil
	}
	if err == nil {
		err = stored.Check(file, secret, keyFormat)
	}
	if err != nil || !isCut(secret) {
		return secret, "", err
	}
	damage := file + " is empty or cut off"
	if _, err := os.Stat(file + acceptExt); err != nil {
		return nil, "", fmt.Errorf("%s: put it back from a backup; if messages have begun with the damaged key, "+
			"let them finish with: %s; if no message needs a key, %s", damage, hint.Command("touch", file+acceptExt), newKeyHint(file))
	}
	return append([]byte{}, secret...), fmt.Sprintf("%s, so others could guess it; when no durable message is unfinished, "+
		"stop the host, remove %s, and %s", damage, file+acceptExt, newKeyHint(file)), nil
}

// isCut reports whether a key is what a power cut leaves: a part of one, or zeros in its place.
func isCut(secret []byte) bool {
	secret = bytes.TrimRight(secret, "\x00")
	return len(secret) < minKeySize || len(secret) < ownKeySize && len(bytes.Trim(secret, keyLetters)) == 0
}

func newKeyHint(file string) string {
	return "write a new one with: (umask 077; openssl rand -hex 32 > " + hint.Quote(file) + ")"
}

// makeKey writes the first key.
func makeKey(ctx context.Context, c *config.Config, at Journals) ([]byte, error) {
	if err := checkNoJournals(ctx, c, at); err != nil {
		return nil, err
	}
	if err := synced.MkdirAll(c.Data); err != nil {
		return nil, err
	}
	secret := []byte(rand.Text() + rand.Text())
	return secret, synced.WriteFile(keyFile(c), secret, 0o600)
}

// checkNoJournals returns an error if a broker on this host's disk has stored journals. A new key could not read them.
func checkNoJournals(ctx context.Context, c *config.Config, at Journals) error {
	ctx, cancel := context.WithTimeout(ctx, probeBudget)
	defer cancel()
	brokers := map[string]bool{}
	for queue := range c.Queues {
		if name := c.BucketBroker(queue); c.Brokers[name].Alone() && c.Brokers[name].Dir() != "" {
			brokers[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(brokers)) {
		// Only a write tells a missing bucket from a missing value.
		switch err := at(name).Put(ctx, []byte("probe"), []byte("1"), probeLife); {
		case errors.Is(err, drivers.ErrNotFound):
		case err != nil:
			return fmt.Errorf("%s is missing, and broker %s does not say whether it has journals: %w", keyFile(c), name, err)
		default:
			return fmt.Errorf("%s is missing, but broker %s has stored journals: put the file back from a backup, or set store.key "+
				"as it was; if the key is lost, unfinished durable messages will wait until you cancel them: %s", keyFile(c), name, newKeyHint(keyFile(c)))
		}
	}
	return nil
}
