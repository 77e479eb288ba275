package shipping

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
)

func TestARecordCannotGiveAModuleAnotherDigest(t *testing.T) {
	folder, module := &config.Config{Data: t.TempDir()}, []byte("\x00asm and its code")
	v, err := contentsOnDisk(folder).keep(t.Context(), fmt.Sprintf("%x", sha256.Sum256(module)), module, nil, origin{})
	if err != nil {
		t.Fatal(err)
	}
	forged := v
	forged.Digest = strings.Repeat("0", 64)
	c := contentsOnDisk(folder)
	for range 2 { // the second time, the digest is known
		if _, _, err := c.read(t.Context(), forged); !isLost(err) || !strings.Contains(err.Error(), "its module's sha256 is "+v.Digest) {
			t.Errorf("reading a version with another digest: %v", err)
		}
		if got, _, err := c.read(t.Context(), v); err != nil || string(got) != string(module) {
			t.Errorf("reading the version: %q, %v", got, err)
		}
	}
}

func TestFetchCopiesAgainWhatTheSweepHasDeleted(t *testing.T) {
	store, module := filebucket.New(t.TempDir()), pieces.Cut([]byte("\x00asm and its code"))
	if err := module.Put(t.Context(), store); err != nil {
		t.Fatal(err)
	}
	c := contentsOnDisk(&config.Config{Data: t.TempDir()})
	c.source.Shared = store
	piece := module.Keys()[0]
	fetch := func() {
		t.Helper()
		if err := c.fetch(t.Context(), module.ID); err != nil || !c.own.Has(piece) {
			t.Fatalf("the piece is not on the disk after a fetch: %v", err)
		}
	}
	fetch()
	fetch() // finds the piece
	c.sweepLater()
	if err := c.sweep(t.Context(), func() []string { return nil }); err != nil || c.own.Has(piece) {
		t.Fatalf("the sweep has not deleted the piece: %v", err)
	}
	fetch()
}
