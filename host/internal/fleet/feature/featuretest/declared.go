package featuretest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// This file fails each test in which a host keeps something that no feature.Store declares.

var declared = features.Stores()

const declare = "declare it as a feature.Store, with an answer for each event"

// checkKey takes each key that a host writes. The other buckets are those of handlers.
func (s *Site) checkKey(bucket string, key []byte) {
	has := func(store feature.Store) bool {
		return store.Bucket == bucket && (store.Keys == nil ||
			slices.ContainsFunc(store.Keys, func(prefix string) bool { return strings.HasPrefix(string(key), prefix) }))
	}
	if strings.HasPrefix(bucket, "guesthand.") && !slices.ContainsFunc(declared, has) {
		s.T.Errorf("a host has written the key %q of bucket %s; %s", key, bucket, declare)
	}
}

// checkFiles takes the data directory of a host that has stopped.
func (s *Site) checkFiles(data string) {
	files, err := os.ReadDir(data)
	if err != nil {
		s.T.Error(err)
	}
	for _, f := range files {
		matches := func(pattern string) bool { is, _ := filepath.Match(pattern, f.Name()); return is }
		if !slices.ContainsFunc(declared, func(store feature.Store) bool { return slices.ContainsFunc(store.Files, matches) }) {
			s.T.Errorf("the data directory has %s; %s", f.Name(), declare)
		}
	}
}
